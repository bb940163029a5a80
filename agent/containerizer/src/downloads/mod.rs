//! What the fetcher and the provisioner share to read from servers and programs.
//!
//! | module | contents |
//! |---|---|
//! | `http` | HTTP clients for servers and for local sockets |
//! | `retry`, `min_rate` | the repetition of failed downloads, and the end of trickling ones |
//! | `download_program` | programs that write a download to their output |

pub(crate) mod download_program;
pub(crate) mod http;
pub(crate) mod min_rate;
pub(crate) mod retry;
