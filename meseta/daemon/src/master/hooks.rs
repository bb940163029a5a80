//! Programs as the hooks of a master: `--hooks`.

use std::sync::Arc;

use agent::containerizer::extension::Plugin;
use master::{Hook, HookError};
use serde_json::Value;

use crate::flags::{InvalidFlag, invalid};

#[derive(Debug)]
struct HookProgram(Plugin);

impl Hook for HookProgram {
    fn call(&self, event: &str, input: &Value) -> Result<Value, HookError> {
        Ok(self.0.call(event, input)?)
    }
}

/// Finds the programs at these paths.
pub(super) fn find(paths: &[String]) -> Result<Vec<Arc<dyn Hook>>, InvalidFlag> {
    let mut hooks: Vec<Arc<dyn Hook>> = Vec::new();
    for path in paths {
        let plugin = Plugin::find(path).map_err(|problem| invalid("hooks", problem))?;
        hooks.push(Arc::new(HookProgram(plugin)));
    }
    Ok(hooks)
}
