//! Flags that add programs to the life of containers.

use clap::Args;
use containerizer::isolation::plugins::{PluginKind, PluginSettings};

use crate::flags::parsers::Names;
use crate::flags::{InvalidFlag, invalid};

/// Flags that name the plug-ins of an agent.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Plug-ins")]
pub struct PluginFlags {
    /// Programs that are called when containers start and end.
    #[arg(long, value_name = "PROGRAM,...")]
    pub hooks: Option<Names>,
    /// Like --hooks, but the container is terminated if a program fails.
    #[arg(long, value_name = "PROGRAM,...")]
    isolator_programs: Option<Names>,
    /// Programs that run alongside each container and ship its output.
    #[arg(long, value_name = "PROGRAM,...")]
    logger_programs: Option<Names>,
}

impl PluginFlags {
    /// Finds the programs that the flags name.
    ///
    /// # Errors
    /// A name is not the absolute path of an executable file.
    pub fn settings(&self) -> Result<PluginSettings, InvalidFlag> {
        let mut settings = PluginSettings::default();
        let mut add = |flag, kind, paths| {
            let added = Names::of(paths).iter().try_for_each(|path| settings.add(kind, path));
            added.map_err(|problem| invalid(flag, problem))
        };
        add("isolator_programs", PluginKind::Isolator, &self.isolator_programs)?;
        add("hooks", PluginKind::Hook, &self.hooks)?;
        add("logger_programs", PluginKind::Logger, &self.logger_programs)?;
        Ok(settings)
    }
}
