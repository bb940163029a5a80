//! Bounds of a Compose project.

/// Maximum size of a file, and of a value after the substitution of variables, in bytes.
pub(crate) const MAX_TEXT_BYTES: usize = 4 << 20;
/// Maximum memory for all files, in bytes. Aliases, variables, `extends` and `include` multiply their content.
pub(crate) const MAX_PROJECT_BYTES: usize = 64 << 20;
/// Maximum nesting of values, of variables, of `extends` and of `include`.
pub(crate) const MAX_DEPTH: usize = 32;
/// Maximum number of problems, and of warnings, that are reported.
pub(crate) const MAX_REMARKS: usize = 200;
/// Maximum number of services of a project.
pub(crate) const MAX_SERVICES: usize = 1000;
