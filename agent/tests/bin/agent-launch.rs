//! The launcher without a command executor, for the tests of this crate. `meseta launch` is the complete launcher.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

fn main() -> ExitCode {
    libactor::panics::abort_unless_contained();
    containerizer::launch::launch_main(|_| no_command_executor())
}

#[allow(clippy::print_stderr, reason = "standard error is a file in the sandbox")]
fn no_command_executor() -> ExitStatus {
    eprintln!("this launcher has no command executor: use meseta launch");
    ExitStatus::from_raw(2 << 8)
}
