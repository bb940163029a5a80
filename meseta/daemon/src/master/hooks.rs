//! Programs as the hooks of a master: `--hooks`.

use std::sync::Arc;

use agent::containerizer::extension::Plugin;
use master::Hook;
use serde_json::Value;

use crate::flags::{FlagError, Flags};

#[derive(Debug)]
struct HookProgram(Plugin);

impl Hook for HookProgram {
    fn call(&self, event: &str, input: &Value) -> Result<Value, String> {
        self.0.call(event, input)
    }
}

pub(super) fn from_flags(flags: &Flags) -> Result<Vec<Arc<dyn Hook>>, FlagError> {
    let hook = |path| match Plugin::find(path) {
        Ok(plugin) => Ok(Arc::new(HookProgram(plugin)) as Arc<dyn Hook>),
        Err(problem) => Err(flags.invalid("hooks", problem)),
    };
    flags.list("hooks").into_iter().map(hook).collect()
}
