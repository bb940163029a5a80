//! The fetcher process as a binary of its own, for the tests of this crate. `meseta fetch` does the same.

use std::process::ExitCode;

fn main() -> ExitCode {
    libactor::panics::abort_unless_contained();
    containerizer::fetcher::process::main()
}
