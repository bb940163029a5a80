//! Generates the pages of `docs/reference/`. The two schemas that they describe are generated from the code too.

mod api;
mod schema;

use std::collections::BTreeMap;

use anyhow::ensure;
use serde_json::Value;

pub use self::api::api;
use crate::page::anchor;

const UPDATE: &str = "UPDATE_GOLDEN=1 cargo test -p meseta manual::";

const JOB_FILE_INTRODUCTION: &str = "\
# Job file

This page lists every field of a job file. If you are writing your first one, start with [the guide](../jobs/job-files.md).
Editors can complete and check the fields with the [JSON schema](../job.schema.json).

Durations and sizes are strings with a unit, such as `\"90s\"`, `\"2h\"` and `\"512MB\"`.
Write a table as `resources = { cpus = 2 }`, or as a section that starts with `[resources]`.
";

/// Returns the reference of the job file.
pub fn job_file() -> anyhow::Result<String> {
    let job: Value = serde_json::from_str(&crate::read("docs/job.schema.json")?)?;
    let mut text = format!("{JOB_FILE_INTRODUCTION}\n## Fields of a job\n{}", schema::describe(&job));
    let mut sections = BTreeMap::new();
    let mut links = BTreeMap::new();
    // Authors of job files never see the names of types, so each section has the names of the fields that use its type.
    for (name, definition) in schema::entries(&job["$defs"]) {
        let link = format!("[{name}](#{})", anchor(name));
        if definition.get("description").is_none() {
            links.insert(link, schema::type_name(definition));
            continue;
        }
        let title = fields_of_type(&job, name).join(", ");
        let kind = if definition["type"] == "object" { "table" } else { "these values" };
        links.insert(link, format!("[{kind}](#{})", anchor(&title)));
        sections.insert(title, schema::describe(definition));
    }
    text.extend(sections.iter().map(|(title, section)| format!("\n## {title}\n{section}")));
    Ok(links.iter().fold(text, |text, (link, replacement)| text.replace(link, replacement)))
}

/// Returns the fields of a job that have a type, or else the nested ones, such as `schedule.overlap`.
fn fields_of_type(job: &Value, name: &str) -> Vec<String> {
    let fields_in = |table: &Value| -> Vec<String> {
        let mut fields = schema::entries(&table["properties"]);
        fields.retain(|_, field| schema::type_name(field).contains(&format!("[{name}]")));
        fields.into_keys().cloned().collect()
    };
    let mut found = fields_in(job);
    if found.is_empty() {
        for (parent, table) in schema::entries(&job["$defs"]) {
            for field in fields_in(table) {
                found.extend(fields_of_type(job, parent).iter().map(|path| format!("{path}.{field}")));
            }
        }
    }
    found
}

/// Compares a page of `docs/reference/` with its generated text. With `UPDATE_GOLDEN`, writes the page first.
pub fn check(name: &str, generated: &str) -> anyhow::Result<()> {
    let path = format!("docs/reference/{name}");
    let text = format!("<!-- Generated from the code by: {UPDATE} -->\n{generated}");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(crate::root().join(&path), &text)?;
    }
    ensure!(crate::read(&path)? == text, "{path} is out of date; run: {UPDATE}");
    Ok(())
}
