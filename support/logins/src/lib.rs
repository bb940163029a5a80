//! The logins that a user has saved on a host, which drivers and commands share.
//!
//! | item | purpose |
//! |---|---|
//! | [`contexts`] | saved clusters with their tokens |
//! | [`find_token`] | the token for all other clusters |
//! | [`ADVICE`] | tells a user how to get a login |

mod advice;
pub mod contexts;
mod token;

pub use advice::ADVICE;
pub use token::{FindTokenError, TOKEN_VARIABLE, find_token};
