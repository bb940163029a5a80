//! Combines a file with an earlier one. Source: the Compose specification, "Merge and override".

use std::collections::BTreeMap;

use super::{MergeTag, YamlNode, YamlValue};

/// Keys whose mapping can also be written as a list of `NAME` or `NAME=VALUE`.
const MAPPINGS: [&str; 8] = [
    "additional_contexts",
    "annotations",
    "args",
    "depends_on",
    "environment",
    "labels",
    "networks",
    "sysctls",
];
/// Keys whose list can also be written as its only item.
const LISTS: [&str; 6] = ["dns", "dns_opt", "dns_search", "env_file", "label_file", "tmpfs"];
/// Keys whose list replaces an earlier one.
const COMMANDS: [&str; 3] = ["command", "entrypoint", "test"];

/// Gives each key of a service one of its notations, so that any two files can be combined.
pub(super) fn normalize(service: &mut YamlNode) {
    for (key, node) in service.map_mut().into_iter().flatten() {
        let key = key.as_str();
        if MAPPINGS.contains(&key)
            && let Some(map) = as_mapping(node)
        {
            node.value = YamlValue::Map(map);
        } else if LISTS.contains(&key) && node.text().is_some() {
            node.value = YamlValue::List(vec![node.clone()]);
        } else if key == "build" && node.text().is_some() {
            node.value = YamlValue::Map(BTreeMap::from([("context".to_owned(), node.clone())]));
        } else if key == "build" || key == "deploy" {
            normalize(node);
        }
    }
}

fn as_mapping(node: &YamlNode) -> Option<BTreeMap<String, YamlNode>> {
    let YamlValue::List(items) = &node.value else { return None };
    let mut map = BTreeMap::new();
    for item in items {
        let mut parts = item.text()?.splitn(2, '=');
        let name = parts.next()?;
        let value = parts.next().map(|text| YamlValue::Text { text: text.to_owned(), is_quoted: true });
        map.insert(name.to_owned(), item.with(value.unwrap_or(YamlValue::Null)));
    }
    Some(map)
}

/// Applies a later value. Lists grow; the translation lets the last mount of a path win, and skips duplicates.
pub(super) fn merge(base: &mut YamlNode, later: YamlNode) {
    if later.tag != MergeTag::Merge || base.tag == MergeTag::Reset {
        *base = later;
        return;
    }
    match (&mut base.value, later.value) {
        (YamlValue::Map(map), YamlValue::Map(additions)) => {
            for (key, node) in additions {
                let is_command = COMMANDS.contains(&key.as_str()) && node.map().is_none();
                if let Some(earlier) = map.get_mut(&key).filter(|_| !is_command) {
                    merge(earlier, node);
                } else {
                    map.insert(key, node);
                }
            }
        }
        (YamlValue::List(items), YamlValue::List(additions)) => items.extend(additions),
        (YamlValue::Map(_) | YamlValue::List(_), YamlValue::Null) => {}
        (_, value) => {
            *base = YamlNode { template: later.template, ..YamlNode::new(&later.file, later.line, value) }
        }
    }
}

/// Removes the keys with `!reset`, after all files are combined.
pub(super) fn remove_resets(node: &mut YamlNode) {
    if let Some(map) = node.map_mut() {
        map.retain(|_, child| child.tag != MergeTag::Reset);
        map.values_mut().for_each(remove_resets);
    }
}
