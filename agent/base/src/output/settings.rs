//! Limits for the output of containers.

use protocol::output::Stream;
use serde::{Deserialize, Serialize};

/// Minimum size at which a file is rotated, in bytes: the capacity of a pipe.
pub const MIN_BYTES: u64 = 64 << 10;

/// Limits for the output of each container.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LoggerSettings {
    /// `--container_logger`: whether output files are rotated.
    pub rotate: bool,
    /// `--max_stdout_size`, in bytes.
    pub max_stdout_bytes: u64,
    /// `--max_stderr_size`, in bytes.
    pub max_stderr_bytes: u64,
    /// `--max_log_files`: number of rotated files to keep for each output file.
    pub max_rotated_files: u64,
}

/// The effect that limits and a full disk have on the output of a container.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum OutputMode {
    /// Old output is removed, and new output is dropped while the disk is full.
    Log,
    /// The container waits for its reader before output is removed.
    Attached,
    /// Each stream is stored whole up to this size, and the container waits while the disk is full.
    Whole { max_bytes: u64 },
}

/// The way in which the output of one container is stored.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OutputSpec {
    pub settings: LoggerSettings,
    pub mode: OutputMode,
}

impl Default for LoggerSettings {
    fn default() -> Self {
        Self { rotate: true, max_stdout_bytes: 10 << 20, max_stderr_bytes: 10 << 20, max_rotated_files: 1 }
    }
}

impl LoggerSettings {
    /// Returns the maximum size of each file of a stream, in bytes.
    pub fn max_bytes(&self, stream: Stream) -> u64 {
        let configured = match stream {
            Stream::Stdout => self.max_stdout_bytes,
            Stream::Stderr => self.max_stderr_bytes,
        };
        if self.rotate { configured.max(MIN_BYTES) } else { u64::MAX }
    }
}
