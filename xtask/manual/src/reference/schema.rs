//! Describes a JSON schema in Markdown.

use std::collections::BTreeMap;

use pulldown_cmark::{Event, Parser, TagEnd};
use serde_json::Value;

use crate::page::anchor;

/// Returns the members of an object by name, or nothing for another value.
pub(super) fn entries(object: &Value) -> BTreeMap<&String, &Value> {
    object.as_object().into_iter().flatten().collect()
}

/// Returns the items of an array, or nothing for another value.
pub(super) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a docstring as one line that fits into a table, without its links to Rust items.
pub(super) fn prose(docstring: &Value) -> String {
    let mut line = String::new();
    for event in Parser::new(docstring.as_str().unwrap_or_default()) {
        match event {
            Event::Text(text) | Event::InlineHtml(text) => {
                line += &text.replace('<', "\\<").replace('*', "\\*")
            }
            Event::Code(code) => line += &format!("`{code}`"),
            Event::SoftBreak | Event::End(TagEnd::Paragraph | TagEnd::Item) => line.push(' '),
            _ => {}
        }
    }
    line.trim().replace('\n', " ").replace('|', "\\|").replace("[`", "`").replace("`]", "`")
}

fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["oneOf"]).iter().chain(items(&schema["anyOf"])).filter(|one| one["type"] != "null")
}

/// Returns the type of a value in a few words, with links to named types.
pub(super) fn type_name(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return format!("[{name}](#{})", anchor(name));
    }
    if schema["items"].is_object() {
        return format!("list of {}", type_name(&schema["items"]));
    }
    if schema["additionalProperties"].is_object() {
        return format!("map of {}", type_name(&schema["additionalProperties"]));
    }
    let constants = items(&schema["enum"]).iter().chain(schema.get("const"));
    let mut names: Vec<String> = constants.map(|value| format!("`{value}`")).collect();
    names.extend(alternatives(schema).map(type_name));
    if names.is_empty() {
        let types = items(&schema["type"]).iter().chain([&schema["type"]]).filter_map(Value::as_str);
        names.extend(types.filter(|name| *name != "null").map(str::to_owned));
    }
    match names.as_slice() {
        [] => "any value".to_owned(),
        [others @ .., last] if others.len() > 1 => format!("one of {} or {last}", others.join(", ")),
        _ => names.join(" or "),
    }
}

/// Describes a type with its fields or its alternatives.
pub(super) fn describe(schema: &Value) -> String {
    let description = prose(&schema["description"]);
    let mut text = if description.is_empty() { String::new() } else { format!("\n{description}\n") };
    if schema["properties"].is_object() {
        text += &format!("\n| field | type | description |\n|---|---|---|\n{}", field_rows(schema, ""));
    } else if schema["allOf"].is_array() {
        for part in items(&schema["allOf"]) {
            if part["$ref"].is_string() {
                text += &format!("\nIncludes all fields of {}.\n", type_name(part));
            } else {
                text += &describe(part);
            }
        }
    } else if alternatives(schema).any(|one| one["properties"].is_object()) {
        text += "\nThe value has one of the following forms.\n";
        text.extend(alternatives(schema).map(describe));
    } else if alternatives(schema).next().is_some() {
        text += "\n| value | description |\n|---|---|\n";
        text.extend(
            alternatives(schema)
                .map(|one| format!("| {} | {} |\n", type_name(one), prose(&one["description"]))),
        );
    } else {
        let name = type_name(schema);
        text += &match name.strip_prefix("one of ") {
            Some(values) => format!("\nOne of {values}.\n"),
            None => format!("\nValue: {name}.\n"),
        };
    }
    text
}

fn field_rows(schema: &Value, prefix: &str) -> String {
    let mut rows = String::new();
    for (name, field) in entries(&schema["properties"]) {
        // OpenAPI has the description of an optional field in one of its alternatives.
        let docstring =
            field.get("description").or_else(|| alternatives(field).find_map(|one| one.get("description")));
        // OpenAPI repeats the description of a variant on the field that holds its data.
        let docstring = docstring.filter(|text| **text != schema["description"]);
        let mut description = docstring.map(prose).unwrap_or_default();
        let default = &field["default"];
        if default.is_boolean() || default.is_number() || (default.is_string() && default != "") {
            description += &format!(" Default: `{default}`.");
        }
        let is_required = items(&schema["required"]).iter().any(|required| required == name);
        let note = if is_required { ", required" } else { "" };
        rows += &format!("| `{prefix}{name}` | {}{note} | {description} |\n", type_name(field));
        rows += &field_rows(field, &format!("{prefix}{name}."));
    }
    rows
}
