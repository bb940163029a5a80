//! Job files for people to edit: templates, and the TOML of an existing job.

use std::collections::BTreeMap;

use serde_json::Value;

use super::shape::FieldShape;
use super::{JobFile, JobId, JobKind};

/// The name of the job in a template.
pub const TEMPLATE_NAME: &str = "hello";

impl JobKind {
    /// Returns a commented job file that can be submitted as it is, if the name is valid.
    pub fn template(self, name: &JobId) -> String {
        let text = match self {
            Self::Service => include_str!("templates/service.toml"),
            Self::Batch => include_str!("templates/batch.toml"),
            Self::Scheduled => include_str!("templates/scheduled.toml"),
        };
        text.replacen(&format!("\"{TEMPLATE_NAME}\""), &toml::Value::from(name.as_str()).to_string(), 1)
    }
}

impl JobFile {
    /// Returns the job without any default, also within its lists and tables.
    pub fn to_pruned_json(&self) -> Value {
        let mut job = self.to_json();
        prune(&mut job, FieldShape::of_job());
        self.restore_written_size(&mut job);
        job
    }

    /// Returns the job as a file in TOML, without the fields that have their defaults.
    ///
    /// # Errors
    /// The job has a number that TOML cannot express.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let mut job = self.to_pruned_json();
        let mut text = String::new();
        for name in ["name", "type", "image", "command"] {
            if let Some(value) = job.as_object_mut().and_then(|fields| fields.remove(name)) {
                text += &toml::to_string(&BTreeMap::from([(name, value)]))?;
            }
        }
        let rest = toml::to_string(&job)?;
        let gap = if rest.starts_with('[') { "\n" } else { "" };
        Ok(format!("{text}{gap}{rest}"))
    }
}

/// Removes the defaults within lists and optional tables, which [`JobFile::to_json`] retains.
fn prune(value: &mut Value, shape: FieldShape) {
    if let Value::Object(fields) = value {
        fields.retain(|name, field| {
            let Some(shape) = shape.field(name) else { return true };
            let differs = !shape.is_default(field);
            prune(field, shape);
            differs
        });
    } else if let Value::Array(items) = value
        && let Some(shape) = shape.item()
    {
        for item in items {
            prune(item, shape);
        }
    }
}
