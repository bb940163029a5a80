//! Logins of people and programs: tokens and passwords.
//!
//! [`Accounts`] checks the value of an HTTP `Authorization` header and returns the [`Identity`](libactor::Identity) of the
//! sender. Passwords and tokens can be replaced at run time.
//!
//! | header | accepted |
//! |---|---|
//! | `Bearer <token>` | a [`Token`] |
//! | `Basic` | a principal and its password; the ID and the secret of a token; any name and a whole token |
//!
//! [`SealingKey`] encrypts secrets that must be stored.
//!
//! # Guessing
//! The secret of a token has 160 random bits, so guessing is hopeless: a valid token is accepted regardless of earlier
//! failures, and nobody can lock out its owner. Passwords may be weak. After [`limits::MAX_FAILURES`] failures within
//! [`limits::FAILURE_WINDOW`], further passwords of the same source address are rejected unchecked. A principal that has
//! logged in from this address has a count of its own there: only guesses of its own password can delay it.

mod accounts;
mod cram;
mod failures;
pub mod host;
mod jwt;
pub mod limits;
mod password;
mod sealing;
#[cfg(test)]
mod tests;
pub mod ticket;

pub use accounts::{Accounts, TokenAccount};
pub use cram::CramKey;
pub(crate) use failures::network;
pub use jwt::{JwtKey, RetiredSecret};
pub use libactor::login::{LoginError, SecretHash, Token};
pub use sealing::{SealingKey, random_secret};

/// Role of a client with the token of a job. It has no level, so only the scheduler of jobs serves the client.
pub const JOB_ROLE: &str = "job";
