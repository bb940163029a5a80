//! Describes the OpenAPI document in Markdown.

use std::collections::BTreeMap;

use serde_json::Value;

use super::schema::{describe, entries, items, prose, type_name};

const INTRODUCTION: &str = "\
# HTTP API

This page lists the endpoints of Meseta's own API, followed by the [types](#types) of their requests and responses.
[The guide to the API](../programming/http-api.md) shows how to log in and send a request, and covers the Mesos APIs.
To generate a client, use the [OpenAPI document](../openapi.json).

Bodies are JSON, unless an endpoint names another media type. Each endpoint can also fail with a status that it does not list, and then returns an [ApiError](#apierror).
";

/// The forms of the failure that the introduction describes for all endpoints.
const USUAL_FAILURES: [&str; 2] = ["[ApiError](#apierror).", "[ApiError](#apierror). The request failed"];

/// Returns the reference of the HTTP API.
pub fn api() -> anyhow::Result<String> {
    let document: Value = serde_json::from_str(&crate::read("docs/openapi.json")?)?;
    let mut sections: BTreeMap<&str, String> = BTreeMap::new();
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let section = sections.entry(operation["tags"][0].as_str().unwrap_or("other")).or_default();
            *section += &format!("\n### {} {path}\n{}", method.to_uppercase(), endpoint(operation));
        }
    }
    let mut text = INTRODUCTION.to_owned();
    text.extend(sections.iter().map(|(tag, section)| format!("\n## Endpoints: {tag}\n{section}")));
    text += "\n## Types\n";
    for (name, schema) in entries(&document["components"]["schemas"]) {
        text += &format!("\n### {name}\n{}", describe(schema));
    }
    Ok(text)
}

fn endpoint(operation: &Value) -> String {
    let description = format!("{} {}", prose(&operation["summary"]), prose(&operation["description"]));
    let mut text = format!("\n{}\n\n", description.trim());
    if let Some(request) = operation.get("requestBody") {
        text += &format!("- Request: {}\n", body(request));
    }
    for (status, response) in entries(&operation["responses"]) {
        let body = body(response);
        match status.as_str() {
            "default" if USUAL_FAILURES.contains(&body.as_str()) => {}
            "default" => text += &format!("- Response on failure: {body}\n"),
            _ => text += &format!("- Response {status}: {body}\n"),
        }
    }
    let parameters = items(&operation["parameters"]);
    if !parameters.is_empty() {
        text += "\n| parameter | type | description |\n|---|---|---|\n";
    }
    for parameter in parameters {
        let name = prose(&parameter["name"]);
        let note = if parameter["required"] == true { ", required" } else { "" };
        text += &format!(
            "| `{name}` | {}{note} | {} |\n",
            type_name(&parameter["schema"]),
            prose(&parameter["description"])
        );
    }
    text
}

fn body(message: &Value) -> String {
    let mut parts = Vec::new();
    let contents = entries(&message["content"]);
    for (media_type, content) in &contents {
        let name = type_name(&content["schema"]);
        parts.push(match media_type.as_str() {
            "application/json" if contents.len() == 1 => format!("{name}."),
            _ => format!("{name} as `{media_type}`."),
        });
    }
    parts.push(prose(&message["description"]));
    parts.join(" ").trim().to_owned()
}
