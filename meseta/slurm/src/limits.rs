//! Bounds of the commands' input and output.

/// Maximum width of a column, in characters. A larger width is reduced to it.
pub(crate) const MAX_COLUMN_WIDTH: usize = 4096;
/// Maximum number of rows when each task of an array gets its own.
pub(crate) const MAX_EXPANDED_ROWS: u64 = 200_000;
/// Maximum size of a file that an option names, in bytes.
pub(crate) const MAX_OPTION_FILE_BYTES: usize = 1 << 20;
/// Maximum number of indices of an array whose parts must be sorted.
pub(crate) const MAX_SORTED_INDICES: usize = 100_000;
/// Time for which `squeue` still knows an ended job, in seconds. Source: Slurm's `MinJobAge`.
pub(crate) const MIN_JOB_AGE_SECS: f64 = 300.0;
/// Maximum number of ranks that a file of `--multi-prog` lists.
pub(crate) const MAX_PROGRAMS: u64 = 10_000;
/// Maximum number of files of a `slurm.conf`, with those that it includes.
pub(crate) const MAX_CONFIG_FILES: usize = 200;
/// Maximum number of nodes in a `slurm.conf`.
pub(crate) const MAX_CONFIG_HOSTS: usize = 200_000;
