//! The program `meseta`, without plug-ins.

#[cfg(not(target_os = "linux"))]
mod topics;

#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: meseta::CrashSafeAllocator = meseta::CrashSafeAllocator;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    meseta::main(meseta::Plugins::default())
}

#[cfg(not(target_os = "linux"))]
fn main() -> std::process::ExitCode {
    cli::client_only::main(topics::TOPICS)
}
