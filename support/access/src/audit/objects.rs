//! Finds the objects of a request in its path, query, body and response.
//!
//! All APIs use the same few names for the fields that identify objects, so an endpoint needs no code of its own.
//! Fields that [`FieldReader::field`] does not list are skipped with all their content: secrets, commands and variables
//! cannot reach the log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use libactor::http::RequestPart;
use libactor::login::Token;
use libactor::security::Exchange;
use protocol::wire::{self, Format, WireMessage, negotiate, v1};
use serde::Serialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::shortened;
use crate::messages::MASTER;

/// Maximum number of objects of one kind from one part of a request. `...` stands for the others.
const MAX_NAMES: usize = 16;
/// Size of these names after which no further one is added, in bytes.
const MAX_KIND_BYTES: usize = 1024;

/// The names of objects by their kinds, such as `job`.
#[derive(Debug, Default, Serialize)]
pub(super) struct AuditedObjects(BTreeMap<String, BTreeSet<String>>);

impl AuditedObjects {
    /// Returns the objects of a request to a `master` or an `agent`.
    pub(super) fn of(daemon: &str, path: &[&str], exchange: &Exchange<'_>) -> Self {
        let mut objects = Self::default();
        let (noun, name) = subject_of(path);
        objects.add(noun, &name.join("/"));
        // Each part has limits of its own. Otherwise, decoys in a part that the handler ignores could hide the object.
        for (key, value) in exchange.query {
            objects.add_parameter(noun, key, value);
        }
        if !exchange.method.is_safe() {
            objects.merge(Self::of_bodies(daemon, path, noun, exchange));
        }
        objects
    }

    /// Returns the object of one operation in a request.
    pub(super) fn of_part(path: &[&str], part: &RequestPart, exchange: &Exchange<'_>) -> Self {
        let mut objects = Self::default();
        let (noun, _) = subject_of(path);
        for name in &part.names {
            objects.add(noun, name);
        }
        // The names of files start at the sandbox in the query.
        for (key, value) in exchange.query.iter().filter(|_| noun == "file") {
            objects.add_parameter(noun, key, value);
        }
        objects
    }

    fn merge(&mut self, other: Self) {
        for (kind, names) in other.0 {
            self.0.entry(kind).or_default().extend(names);
        }
    }

    /// Returns the objects in the bodies of a request and of its response.
    fn of_bodies(daemon: &str, path: &[&str], noun: &str, exchange: &Exchange<'_>) -> Self {
        let mut objects = Self::default();
        match path {
            ["api", "v1", "scheduler", ..] => {
                objects.add_call(exchange, |call: &v1::scheduler::Call| call.r#type().as_str_name())
            }
            ["api", "v1", "executor", ..] => {
                objects.add_call(exchange, |call: &v1::executor::Call| call.r#type().as_str_name())
            }
            ["api", "v1", ..] if daemon == MASTER => {
                objects.add_call(exchange, |call: &v1::master::Call| call.r#type().as_str_name())
            }
            ["api", "v1", ..] | ["meseta", "v1", "agents", "containers"] => {
                objects.add_call(exchange, |call: &v1::agent::Call| call.r#type().as_str_name());
            }
            ["teardown" | "reserve" | "unreserve" | "create-volumes" | "destroy-volumes", ..] => {
                let form: BTreeMap<String, String> =
                    serde_urlencoded::from_bytes(exchange.body).unwrap_or_default();
                for (key, value) in &form {
                    objects.add_parameter(noun, key, value);
                }
            }
            // The body is the value.
            ["store", "keys", ..] | ["meseta", "v1", "jobs", "uploads", ..] => {}
            _ => {
                // The response comes first, because a client cannot fill it with other names.
                objects.add_json(noun, "", exchange.response);
                objects.add_json(noun, "", exchange.body);
            }
        }
        objects
    }

    fn add(&mut self, kind: &str, name: &str) {
        if kind.is_empty() || name.is_empty() {
            return;
        }
        // A client may send a whole token in place of its ID.
        let token = name.parse::<Token>().ok();
        let name = shortened(token.as_ref().map_or(name, Token::id));
        let names = self.0.entry(shortened(kind)).or_default();
        let has_room =
            names.len() < MAX_NAMES && names.iter().map(String::len).sum::<usize>() < MAX_KIND_BYTES;
        names.insert(if has_room || names.contains(&name) { name } else { "...".to_owned() });
    }

    fn add_parameter(&mut self, noun: &str, key: &str, value: &str) {
        let mut found = Self::default();
        let reader = FieldReader { objects: &mut found, content: FieldContent::Object(noun), call: "" };
        match reader.field(key) {
            Some(FieldContent::Names(kind)) => found.add(kind, value),
            Some(FieldContent::Object(noun)) if matches!(key, "resources" | "volumes") => {
                found.add_json(noun, "", value.as_bytes());
            }
            Some(FieldContent::Object(_) | FieldContent::Keys(_)) | None => {}
        }
        self.merge(found);
    }

    /// Adds the objects of a call of Mesos, as its handler has decoded them.
    fn add_call<M: WireMessage>(&mut self, exchange: &Exchange<'_>, name: fn(&M) -> &'static str) {
        if let Ok(format) = negotiate::request(exchange.method.as_str(), exchange.content_type)
            && let Ok(call) = wire::decode::<M>(format, exchange.body)
        {
            self.add_json("", name(&call), &wire::encode(Format::Json, &call));
        }
    }

    fn add_json(&mut self, noun: &str, call: &str, json: &[u8]) {
        let reader = FieldReader { objects: self, content: FieldContent::Object(noun), call };
        // The handler has rejected invalid JSON. The names before the mistake remain.
        let _ = reader.deserialize(&mut serde_json::Deserializer::from_slice(json));
    }
}

/// Returns the kind of objects that a path serves, and the segments that name one of them.
fn subject_of<'a>(path: &'a [&'a str]) -> (&'a str, &'a [&'a str]) {
    match path {
        ["meseta", "v1", "jobs", "notifications", ..] => ("notification", &[]),
        ["meseta", "v1", "jobs", "applications", ..] => ("application", &[]),
        ["meseta", "v1", "sandbox", ..] | ["files", ..] => ("file", &[]),
        ["meseta", "v1", plural, ..] => (plural.trim_end_matches('s'), &[]),
        ["v2", "apps" | "pods" | "queue", name @ .., "restart" | "tasks" | "delay"]
        | ["v2", "apps" | "pods", name @ ..]
        | ["v1", "scheduler", "task", "kill", name @ ..]
        | ["v1", "scheduler", _, name @ ..] => ("job", name),
        ["v1", "jobs", rest @ ..] | ["v0", "scheduled-jobs", rest @ ..] => {
            ("job", rest.get(..1).unwrap_or(rest))
        }
        ["v2", "tasks", ..] => ("task", &[]),
        ["v2", plural, name @ ..] | ["store", plural, name @ ..] => (plural.trim_end_matches('s'), name),
        ["quota", name @ ..] => ("role", name),
        ["masters", ..] => ("master", &[]),
        ["login", ..] => ("token", &[]),
        _ => ("", &[]),
    }
}

/// The meaning of a JSON value, or of each element of a list. The text is a kind of objects, or empty.
#[derive(Clone, Copy)]
enum FieldContent<'a> {
    /// The name of an object, as text or as an ID of Mesos.
    Names(&'a str),
    /// An object, to which its fields `name` and `id` refer.
    Object(&'a str),
    /// A map whose keys are names.
    Keys(&'a str),
}

/// Collects names from JSON without building a tree, which would be many times as large as the body.
struct FieldReader<'a, 'o> {
    objects: &'o mut AuditedObjects,
    content: FieldContent<'a>,
    /// The type of a call of Mesos, which also names the field with its parameters.
    call: &'a str,
}

impl<'a> FieldReader<'a, '_> {
    fn field(&self, key: &str) -> Option<FieldContent<'a>> {
        use FieldContent::{Keys, Names, Object};
        let noun = match self.content {
            Object(noun) => noun,
            Names(_) => return matches!(key, "value" | "parent").then_some(self.content),
            Keys(_) => return None,
        };
        Some(match key {
            "name" | "id" | "ids" => Names(noun),
            "team" => Names("team"),
            "principal" => Names("user"),
            "account" => Names("account"),
            "role" | "roles" if noun != "token" => Names("role"),
            "agent_id" | "slaveId" => Names("agent"),
            "framework_id" | "frameworkId" => Names("framework"),
            "executor_id" => Names("executor"),
            "volume_id" => Names("volume"),
            "task_id" => Names("task"),
            "container_id" => Names("container"),
            "path" => Names("file"),
            "paths" | "directories" if noun == "file" => Names(noun),
            "hostname" | "ip" => Names("host"),
            "to" if noun == "master" => Names(noun),
            "remove" if noun == "transaction" => Names("key"),
            "put" => Keys("key"),
            "teams" => Keys("team"),
            "members" if noun == "team" => Keys("user"),
            "job" | "apps" => Object("job"),
            "framework_info" => Object("framework"),
            "persistence" => Object("volume"),
            "add" | "remove" | "groups" | "changes" => Object(noun),
            "resources" | "reservations" | "volumes" | "volume" | "disk" | "weight_infos"
            | "quota_request" | "quota_configs" | "schedule" | "windows" | "machine_ids" | "machines" => {
                Object("")
            }
            _ if !key.is_empty() && key.eq_ignore_ascii_case(self.call) => Object(""),
            _ => return None,
        })
    }

    fn nested(&mut self, content: FieldContent<'a>) -> FieldReader<'a, '_> {
        FieldReader { objects: self.objects, content, call: "" }
    }
}

impl<'de> DeserializeSeed<'de> for FieldReader<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldReader<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if let FieldContent::Keys(kind) = self.content {
                self.objects.add(kind, &key);
            }
            match self.field(&key) {
                Some(content) => map.next_value_seed(self.nested(content))?,
                None => map.next_value().map(|IgnoredAny| ())?,
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(self.nested(self.content))?.is_some() {}
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        if let FieldContent::Names(kind) | FieldContent::Keys(kind) = self.content {
            self.objects.add(kind, text);
        }
        Ok(())
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<(), E> {
        self.visit_str(&number.to_string())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use libactor::Identity;
    use libactor::http::{Method, StatusCode};
    use libactor::security::RemoteClient;

    use super::*;

    /// The daemon, the target, the body, and the expected objects.
    const REQUESTS: &str = r#"
        master meseta/v1/secrets/set?team=ml {"name":"db","value":"hidden"} secret=db team=ml
        master meseta/v1/jobs/submit {"job":{"command":"hidden","env":{"name":"hidden"},"name":"web"}} job=web
        master meseta/v1/jobs/changes {"changes":[{"name":"a","token":"hidden"},{"name":"b"}]} job=a job=b
        master meseta/v1/teams/create {"name":"ml","members":{"bob":"view"}} team=ml user=bob
        master meseta/v1/tokens/revoke {"id":"abcdefgh.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"} token=abcdefgh
        master v2/apps [{"cpus":0.5,"id":"/a","cmd":"hidden"},{"id":"/b"}] job=/a job=/b
        master v2/apps/shop/web/restart {} job=shop/web
        master v1/jobs/report/runs/1/actions/stop {} job=report
        master store/keys/a/b {"name":"hidden"} key=a/b
        master teardown frameworkId=f1 framework=f1
        master reserve slaveId=a1&resources=[{"name":"cpus","role":"ml"}] agent=a1 role=ml
        master api/v1 {"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"a1"}},"teardown":{"framework_id":{"value":"decoy"}}} agent=a1
        master api/v1/scheduler {"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"spark"}}} framework=spark
        agent api/v1 {"type":"LAUNCH_CONTAINER","launch_container":{"container_id":{"value":"c1"},"command":{"value":"hidden"}}} container=c1
        master meseta/v1/sandbox/list?task_id=t {"directories":["out"],"name":"a"} file=a file=out task=t
        agent files/archive?path=/s {"paths":["a","b"]} file=/s file=a file=b
        agent files/read?path=/a/stdout {} file=/a/stdout"#;

    /// Returns the objects of a request in the form of [`REQUESTS`].
    fn objects_of(line: &str) -> Vec<String> {
        let address = ([10, 0, 0, 1], 1).into();
        let client = RemoteClient {
            address,
            certificate: None,
            is_encrypted: true,
            user: None,
            socket: None,
            is_guest: false,
        };
        let words: Vec<&str> = line.split_whitespace().collect();
        let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
        let exchange = Exchange {
            method: &Method::POST,
            path,
            query: &serde_urlencoded::from_str(query).unwrap(),
            content_type: Some("application/json"),
            body: words[2].as_bytes(),
            response: b"",
            call: None,
            parts: &[],
            client: &client,
            identity: &Identity::Trusted,
            status: StatusCode::OK,
        };
        let objects = AuditedObjects::of(words[0], &path.split('/').collect::<Vec<_>>(), &exchange);
        let named =
            objects.0.iter().flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind}={name}")));
        named.collect()
    }

    #[test]
    fn objects_are_named_without_secrets_or_commands() {
        for line in REQUESTS.trim().lines() {
            assert_eq!(objects_of(line), line.split_whitespace().skip(3).collect::<Vec<_>>(), "{line}");
        }
    }

    #[test]
    fn decoys_and_padding_neither_hide_an_object_nor_inflate_its_line() {
        let decoys: Vec<String> = (0..MAX_NAMES).map(|number| format!("{number:0500}")).collect();
        let query = serde_json::json!({ "job": { "ids": decoys } });
        let objects = objects_of(&format!(r#"master v2/apps?volumes={query} {{"id":"web"}}"#));
        assert!(objects.contains(&"job=web".to_owned()));
        assert!(objects.concat().len() < 2 * MAX_KIND_BYTES);
        let padding = "/./".repeat(500);
        assert_eq!(objects_of(&format!("agent files/read?path={padding}a/key {{}}")), ["file=/a/key"]);
    }
}
