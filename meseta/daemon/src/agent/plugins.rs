//! Flags that add programs to the life of containers.

use agent::containerizer::isolation::plugins::{PluginKind, PluginSettings};

use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

pub(super) const FLAGS: FlagGroup = FlagGroup {
    title: "Plug-ins",
    flags: &[
        Flag::new(
            "hooks",
            FlagKind::Text("PROGRAM,..."),
            "Programs that are called when containers start and end",
        ),
        Flag::new(
            "isolator_programs",
            FlagKind::Text("PROGRAM,..."),
            "Like --hooks, but a failure ends the container",
        ),
        Flag::new(
            "logger_programs",
            FlagKind::Text("PROGRAM,..."),
            "Programs that run beside each container and ship its output",
        ),
    ],
};

pub(super) fn settings(flags: &Flags) -> Result<PluginSettings, FlagError> {
    let mut settings = PluginSettings::default();
    for (flag, kind) in [
        ("isolator_programs", PluginKind::Isolator),
        ("hooks", PluginKind::Hook),
        ("logger_programs", PluginKind::Logger),
    ] {
        for path in flags.list(flag) {
            settings.add(kind, path).map_err(|problem| flags.invalid(flag, problem))?;
        }
    }
    Ok(settings)
}
