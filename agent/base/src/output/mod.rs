//! The files with the output of a container, as its logger and the agent know them.
//!
//! | module | contents |
//! |---|---|
//! | [`layout`] | the files with which readers find an offset, the times and the order of both streams |
//! | [`reader`] | answers requests for output |
//! | [`settings`] | the limits for the output |

pub mod layout;
pub mod reader;
pub mod settings;
