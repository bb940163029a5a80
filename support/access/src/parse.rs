//! Mesos's JSON of ACLs. ACLs are a security setting: whatever is not understood is an error.
//!
//! ```json
//! {"permissive": false,
//!  "run_tasks": [{"principals": {"values": ["ops"]}, "users": {"type": "ANY"}}]}
//! ```

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use protocol::validate::Invalid;
use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::acls::{Acl, Acls, Entity};
use super::action::{ActionKind, ENDPOINTS, ObjectType};
use protocol::Role;

impl FromStr for Acls {
    type Err = Invalid;

    fn from_str(json: &str) -> Result<Self, Invalid> {
        parse(json)
    }
}

/// Fields of a JSON object in their order. A repeated field is an error, because one of the two would be ignored.
struct Fields<T>(Vec<(String, T)>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Fields<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FieldsVisitor<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for FieldsVisitor<T> {
            type Value = Fields<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields<T>, A::Error> {
                let mut fields: Vec<(String, T)> = Vec::new();
                while let Some((name, value)) = map.next_entry::<String, T>()? {
                    if fields.iter().any(|(other, _)| *other == name) {
                        return Err(A::Error::custom(format_args!("'{name}' occurs twice")));
                    }
                    fields.push((name, value));
                }
                Ok(Fields(fields))
            }
        }
        deserializer.deserialize_map(FieldsVisitor(PhantomData))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonEntity {
    #[serde(default)]
    r#type: JsonType,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum JsonType {
    #[default]
    Some,
    Any,
    None,
}

fn parse(json: &str) -> Result<Acls, Invalid> {
    let Fields(fields) = serde_json::from_slice::<Fields<Box<RawValue>>>(json.as_bytes())
        .map_err(|error| error.to_string())?;
    let mut acls = Acls::default();
    for (name, value) in &fields {
        if name == "permissive" {
            acls.permissive = serde_json::from_slice(value.get().as_bytes())
                .map_err(|_| "'permissive' must be true or false".to_owned())?;
            continue;
        }
        let current = current_name(name)?;
        if current != name && fields.iter().any(|(other, _)| other == current) {
            return Err(Invalid(format!("'{name}' is the old name of '{current}': move its entries there")));
        }
        let kind = current.parse::<ActionKind>().ok();
        let Some((kind, objects)) = kind.and_then(|kind| Some((kind, kind.objects()?))) else {
            return Err(Invalid(format!(
                "'{name}' is not known: expected 'permissive' or an action such as 'run_tasks'"
            )));
        };
        let entries: Vec<Fields<JsonEntity>> = serde_json::from_slice(value.get().as_bytes())
            .map_err(|error| format!("'{name}': {}", without_place(&error)))?;
        let entries = entries.into_iter().enumerate().map(|(index, Fields(entities))| {
            acl(kind, objects, entities)
                .map_err(|problem| format!("'{name}', entry {}: {problem}", index + 1))
        });
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        if !entries.is_empty() {
            acls.lists.insert(kind, entries);
        }
    }
    Ok(acls)
}

/// Translates the name that an action had in older releases of Mesos.
fn current_name(name: &str) -> Result<&str, Invalid> {
    match name {
        "shutdown_frameworks" => Ok("teardown_frameworks"),
        // Their successor permits both actions, so a translation would grant more than the ACL does.
        "set_quotas" | "remove_quotas" => Err(Invalid(format!(
            "'{name}' was replaced by 'update_quotas', which lets 'principals' set and remove the quotas of 'roles'"
        ))),
        _ => Ok(name),
    }
}

/// Returns an error without its line and column, which are relative to a part of the text.
fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(" at line ").next().unwrap_or_default().to_owned()
}

fn acl(kind: ActionKind, objects: &str, entities: Vec<(String, JsonEntity)>) -> Result<Acl, Invalid> {
    let mut principals = None;
    let mut permitted = None;
    for (name, entity) in entities {
        let (target, object_type) = match name.as_str() {
            "principals" => (&mut principals, ObjectType::Text),
            name if name == objects => (&mut permitted, kind.object_type()),
            _ => {
                return Err(Invalid(format!(
                    "unknown field '{name}': expected 'principals' and '{objects}'"
                )));
            }
        };
        *target = Some(self::entity(entity, object_type).map_err(|problem| format!("'{name}' {problem}"))?);
    }
    let missing = |name: &str| format!("'{name}' is missing");
    Ok(Acl {
        principals: principals.ok_or_else(|| missing("principals"))?,
        objects: permitted.ok_or_else(|| missing(objects))?,
    })
}

fn entity(entity: JsonEntity, object_type: ObjectType) -> Result<Entity, Invalid> {
    let JsonEntity { r#type, values } = entity;
    if r#type != JsonType::Some {
        if !values.is_empty() {
            return Err(Invalid("has values, which its type ANY or NONE would ignore".to_owned()));
        }
        return Ok(if r#type == JsonType::Any { Entity::Any } else { Entity::None });
    }
    if object_type == ObjectType::All {
        return Err(Invalid("must have the type ANY or NONE".to_owned()));
    }
    if values.is_empty() {
        return Err(Invalid("stands for nothing: set 'values', or 'type' to ANY or NONE".to_owned()));
    }
    values.iter().try_for_each(|value| check(value, object_type))?;
    Ok(Entity::Some(values))
}

/// Rejects values that can never stand for an object.
fn check(value: &str, object_type: ObjectType) -> Result<(), Invalid> {
    match object_type {
        ObjectType::Role => {
            let role = Role::from(value.strip_suffix("/%").unwrap_or(value));
            protocol::validate::role(&role)
                .map_err(|invalid| Invalid(format!("has an invalid value: {invalid}")))
        }
        ObjectType::Path if !value.starts_with('/') || value.split('/').any(|part| part == "..") => {
            Err(Invalid(format!("has the value '{value}', which is not an absolute path without '..'")))
        }
        ObjectType::Endpoint if !ENDPOINTS.contains(&value) => {
            Err(Invalid(format!("has the value '{value}', which is not one of {}", ENDPOINTS.join(", "))))
        }
        _ if value.is_empty() => Err(Invalid("has an empty value".to_owned())),
        _ => Ok(()),
    }
}
