//! Help, manual pages and completion. All three are derived from the whole tree of commands, which includes
//! the daemons. The help also shows the pages of the manual, which the program provides.

mod completion;
mod help;
mod man;
mod markdown;
pub(crate) mod pages;
mod topics;

pub use self::completion::{CandidatesArgs, CompletionArgs};
pub use self::help::HelpArgs;
pub use self::man::ManArgs;
pub use self::topics::ManualTopic;
