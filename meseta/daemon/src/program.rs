//! The parts of a program that the daemons get from it.

use allocator::{AllocatorFactory, SortOrder};
use master::WebFile;
use protocol::wire::common::VersionInfo;

/// Describes the program in which the daemons run.
#[derive(Clone, Debug)]
pub struct Program {
    /// The version, with the commit and the time of the build.
    pub version: VersionInfo,
    /// The files of the web interface.
    pub web_files: &'static [WebFile],
    pub plugins: Plugins,
}

/// Code that is compiled into the program, and that the flags of a master select by name.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plugins {
    /// Further values of `--allocator`.
    pub allocators: &'static [&'static dyn AllocatorFactory],
    /// Further values of `--role_sorter` and `--framework_sorter`.
    pub sorters: &'static [&'static dyn SortOrder],
}
