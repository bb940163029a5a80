//! The key `x-meseta`, which adds any fields of a job file to a service.

use api::application::merge_tables;
use api::job_file::limits::MAX_LIST_ITEMS;
use api::job_file::{CheckSpec, JobFile, PortSpec, RouteSpec, can_be_private};
use serde_json::Value;

use super::ComposeService;
use crate::document::YamlValue;
use crate::key::ComposeKey;

/// Fields whose entries are added to the translated ones. Other lists replace them.
const GROWING_LISTS: [&str; 6] = ["after", "aliases", "constraints", "files", "ports", "volumes"];
/// Fields that contain only strings, even if these look like numbers.
const TEXT_FIELDS: [&str; 8] =
    ["args", "command", "content", "env", "labels", "mode", "program", "variables"];
/// Those of them whose strings can be private.
const PRIVATE_FIELDS: [&str; 5] = ["args", "command", "content", "env", "program"];

/// The way in which the values within a field are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldKind {
    Any,
    Text,
    PrivateText,
}

impl FieldKind {
    /// Returns the kind of an entry within a field of this kind.
    fn of_entry(self, name: &str) -> Self {
        match self {
            Self::Any if PRIVATE_FIELDS.contains(&name) => Self::PrivateText,
            Self::Any if TEXT_FIELDS.contains(&name) => Self::Text,
            Self::PrivateText if !can_be_private(name) => Self::Text,
            Self::Any | Self::Text | Self::PrivateText => self,
        }
    }
}

fn to_json(key: &ComposeKey<'_>, kind: FieldKind) -> Value {
    match key.value() {
        YamlValue::Null => Value::Null,
        YamlValue::Text { .. } if kind == FieldKind::PrivateText => key.marked().into(),
        YamlValue::Text { text, is_quoted } => {
            let literal = serde_json::from_slice::<Value>(text.as_bytes())
                .ok()
                .filter(|value| value.is_number() || value.is_boolean());
            literal.filter(|_| kind == FieldKind::Any && !is_quoted).unwrap_or_else(|| text.as_str().into())
        }
        YamlValue::List(_) => key.items().iter().map(|item| to_json(item, kind)).collect(),
        YamlValue::Map(_) => {
            let entries = key.entries().into_iter();
            entries.map(|(name, entry)| (name, to_json(&entry, kind.of_entry(name)))).collect()
        }
    }
}

/// Reads the table of a route, or `HOST[/PATH]`, or a list of those with the same path.
fn route(key: &ComposeKey<'_>) -> Option<RouteSpec> {
    if key.is_map() {
        return serde_json::from_value(to_json(key, FieldKind::Any))
            .map_or_else(|error| key.fail(&format!("is invalid: {error}")), Some);
    }
    let mut route = RouteSpec::default();
    for address in key.strings() {
        let address = address.trim_start_matches("https://");
        let paths: Vec<String> =
            address.find('/').map(|start| address[start..].to_owned()).into_iter().collect();
        if !route.hosts.is_empty() && paths != route.paths {
            return key.fail("has different paths: write a mapping with the lists 'hosts' and 'paths'");
        }
        route.hosts.extend(address.split('/').next().map(str::to_owned));
        route.paths = paths;
    }
    Some(route)
}

impl ComposeService<'_> {
    /// Applies `x-meseta` to the file of the translated job, because the key has the syntax of that file.
    pub(super) fn read_extension(&self, file: &mut JobFile) {
        // Until now, a scheduled job had only a placeholder.
        file.schedule = None;
        let extension = self.key.get("x-meseta");
        let mut fields = extension.entries();
        let routes = fields.remove("routes");
        if fields.len() > MAX_LIST_ITEMS {
            return extension.refuse("has more fields than a job file: remove the unknown ones");
        }
        for (name, key) in fields {
            self.set_field(file, name, &key);
        }
        for (number, key) in routes.iter().flat_map(ComposeKey::entries) {
            self.add_route(file, number, &key);
        }
        // With these, one file can serve Docker on a laptop, and the cluster.
        if self.overrides("command") && !self.overrides("args") {
            file.args.clear();
        }
        file.env.retain(|name, _| !file.secrets.contains_key(name));
    }

    fn set_field(&self, file: &mut JobFile, name: &str, key: &ComposeKey<'_>) {
        if ["name", "application", "image"].contains(&name) {
            return key.refuse("comes from the service: remove it");
        }
        let mut value = to_json(key, FieldKind::Any.of_entry(name));
        if name == "schedule" && value.is_string() {
            value = Value::from_iter([("cron", value)]);
        }
        let mut merged = file.to_json();
        merge_tables(&mut merged, Value::from_iter([(name, value)]), &GROWING_LISTS);
        match JobFile::parse_incomplete(&merged.to_string()) {
            Ok(changed) => *file = changed,
            Err(error) => {
                for problem in error.problems {
                    let remedy = problem.remedy.map(|remedy| format!(": {remedy}")).unwrap_or_default();
                    key.refuse(&format!("is invalid: {}{remedy}", problem.message));
                }
            }
        }
    }

    fn add_route(&self, file: &mut JobFile, number: &str, key: &ComposeKey<'_>) {
        let Ok(container_port) = number.parse::<u16>().map(Some) else {
            return key.refuse(
                "does not name a port of the container: write a line such as '8000: shop.example.com'",
            );
        };
        let route = route(key).map(Box::new);
        if let Some(port) = file.ports.iter_mut().find(|port| port.container_port == container_port) {
            port.route = route;
        } else {
            file.ports.push(PortSpec { container_port, route, ..PortSpec::default() });
        }
        // Without a check, the ingress would send requests to an instance that does not listen yet.
        if file.readiness.is_none() && self.is_service() {
            file.readiness = Some(Box::new(CheckSpec { port: key.convert(number), ..CheckSpec::default() }));
        } else if let Some(check) =
            file.readiness.as_mut().filter(|check| check.optional && check.port.is_none())
        {
            check.port = key.convert(number);
        }
    }
}
