//! The program `meseta`, without plug-ins.

#[global_allocator]
static HEAP: meseta::Heap = meseta::Heap;

fn main() -> std::process::ExitCode {
    meseta::main(meseta::Plugins::default())
}
