//! The command of all generated jobs.

fn main() -> anyhow::Result<()> {
    std::process::exit(programs::act()?)
}
