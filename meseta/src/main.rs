//! The program `meseta`, without plug-ins.

fn main() -> std::process::ExitCode {
    meseta::main(meseta::Plugins::default())
}
