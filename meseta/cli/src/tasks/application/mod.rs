//! `meseta up` and `meseta down`, and the parts of `status` and `logs` that work on whole applications.

mod builder;
mod compose_files;
mod down;
mod members;
mod notices;
mod pull;
mod secrets;
mod source;
mod status;
mod up;
mod wait;

pub(super) use self::compose_files::ConvertArgs;
pub(super) use self::down::DownArgs;
pub(super) use self::members::{find_member, member_or, members_or};
pub(super) use self::source::{ApplicationFlags, application_in_file};
pub(crate) use self::source::{default_files, is_application_file};
pub(super) use self::status::application_listing;
pub(super) use self::up::UpArgs;
