//! Service discovery as plain functions. `meseta dns` and `meseta lb` fetch the inputs and own the sockets.

pub mod dns;
pub mod haproxy;
#[cfg(test)]
mod tests;
