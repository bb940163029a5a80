//! Programs that a master calls for launches: `--hooks`, `--admission_hooks` and `--secret_resolver`.

use std::sync::Arc;

use containerizer::extension::Plugin;
use master::{Hook, HookError};
use serde_json::Value;

use super::flags::MasterFlags;
use crate::flags::parsers::Names;
use crate::flags::{InvalidFlag, invalid};

#[derive(Debug)]
struct HookProgram {
    plugin: Plugin,
    is_required: bool,
}

impl Hook for HookProgram {
    fn call(&self, event: &str, input: &Value) -> Result<Value, HookError> {
        Ok(self.plugin.call(event, input)?)
    }

    fn is_required(&self) -> bool {
        self.is_required
    }
}

#[derive(Debug)]
struct ResolverProgram(Plugin);

impl Hook for ResolverProgram {
    fn call(&self, event: &str, input: &Value) -> Result<Value, HookError> {
        Ok(self.0.call_for_secrets(event, input)?)
    }
}

/// Finds the hooks. Admission hooks come last, so that they see the changes of the others.
pub(super) fn find(flags: &MasterFlags) -> Result<Vec<Arc<dyn Hook>>, InvalidFlag> {
    let mut hooks: Vec<Arc<dyn Hook>> = Vec::new();
    for (flag, paths, is_required) in
        [("hooks", &flags.hooks, false), ("admission_hooks", &flags.admission_hooks, true)]
    {
        for path in Names::of(paths) {
            let plugin = Plugin::find(path).map_err(|problem| invalid(flag, problem))?;
            hooks.push(Arc::new(HookProgram { plugin, is_required }));
        }
    }
    Ok(hooks)
}

/// Finds the resolver of secrets, if the flags name one.
pub(super) fn find_resolver(flags: &MasterFlags) -> Result<Option<Arc<dyn Hook>>, InvalidFlag> {
    let Some(path) = &flags.secret_resolver else { return Ok(None) };
    if flags.logins.insecure {
        return Err(invalid("secret_resolver", "with --insecure, everyone could read the secrets"));
    }
    let plugin = Plugin::find(path).map_err(|problem| invalid("secret_resolver", problem))?;
    Ok(Some(Arc::new(ResolverProgram(plugin))))
}
