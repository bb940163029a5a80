//! The manual for the command line.

use cli::ManualTopic;

/// The pages for users, as `build.rs` has converted them.
pub(crate) const TOPICS: &[ManualTopic] = include!(concat!(env!("OUT_DIR"), "/manual_topics.rs"));
