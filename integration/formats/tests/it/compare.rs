//! Decides whether the present program and an earlier release can read each other's formats.

use std::collections::{BTreeMap, BTreeSet};

use crate::program::REGISTRY_SCHEMA;
use crate::recorder::FormatRecorder;
use crate::schema::{FormatKind, Release, TypeDefinition, TypeMember, ValueShape, short_name};

#[derive(Debug, Default)]
pub(crate) struct Differences {
    /// Changes that are never compatible.
    pub(crate) breaks: BTreeSet<String>,
    /// The names of new variants, messages and fields of the registry, which the earlier release must not receive.
    pub(crate) additions: BTreeSet<String>,
}

pub(crate) fn compare(old: &Release, present: &FormatRecorder) -> Differences {
    let new = &present.release;
    let mut found = Differences::default();
    for (name, format) in &old.formats {
        let Some(now) = new.formats.get(name).filter(|now| now.kind == format.kind) else {
            found.breaks.insert(format!("'{name}' was removed, or has another encoding"));
            continue;
        };
        let is_positional = format.kind == FormatKind::Message;
        let mut walk = ShapeWalk { old, new, is_positional, visited: BTreeSet::new(), found: &mut found };
        walk.shapes(name, &format.shape, &now.shape);
        found.breaks.extend(old.samples[name].iter().find_map(|sample| check_sample(present, name, sample)));
    }
    for (name, text) in &old.constants {
        if new.constants.get(name) != Some(text) {
            found.breaks.insert(format!("'{name}' must stay '{text}'"));
        }
    }
    let is_new_field = |name: &&String| {
        let has_old_message =
            name.rsplit_once('.').is_some_and(|(message, _)| old.constants.contains_key(message));
        name.starts_with(REGISTRY_SCHEMA) && has_old_message && !old.constants.contains_key(*name)
    };
    found.additions.extend(new.constants.keys().filter(is_new_field).cloned());
    found.additions.extend(new.formats.keys().filter(|name| !old.formats.contains_key(*name)).cloned());
    found.breaks.extend(misnumbered_fields(new));
    found
}

/// The present program must read a sample, and write the same bytes, which the earlier release can thus read.
fn check_sample(present: &FormatRecorder, name: &str, sample: &str) -> Option<String> {
    match present.rewrite(name, sample) {
        Ok(rewritten) if rewritten == sample => None,
        Ok(rewritten) => {
            let common = rewritten.chars().zip(sample.chars()).take_while(|(new, old)| new == old).count();
            let excerpt =
                |text: &str| text.chars().skip(common.saturating_sub(20)).take(70).collect::<String>();
            Some(format!(
                "'{name}' is written differently: {} has become {}",
                excerpt(sample),
                excerpt(&rewritten)
            ))
        }
        Err(error) => Some(format!("a recorded '{name}' cannot be read: {error}")),
    }
}

fn misnumbered_fields(release: &Release) -> Vec<String> {
    let mut problems = Vec::new();
    let mut owners = BTreeMap::new();
    for (name, TypeDefinition::Struct(members) | TypeDefinition::Enum(members)) in &release.types {
        for member in members {
            let ValueShape::Added { version, .. } = member.shape else { continue };
            let place = format!("{}.{}", short_name(name), member.name);
            if version > release.protocol {
                problems.push(format!("{place} needs PROTOCOL = {version} in protocol/src/version.rs"));
            }
            if let Some(other) = owners.insert(version, place.clone()) {
                problems.push(format!("{place} and {other} need different versions"));
            }
        }
    }
    problems
}

/// Compares the types of one format by their structure, so that they can be renamed and moved.
struct ShapeWalk<'a> {
    old: &'a Release,
    new: &'a Release,
    is_positional: bool,
    /// The pairs of an old and a new type.
    visited: BTreeSet<[&'a str; 2]>,
    found: &'a mut Differences,
}

impl<'a> ShapeWalk<'a> {
    fn report(&mut self, problem: String) {
        self.found.breaks.insert(problem);
    }

    fn shapes(&mut self, place: &str, old: &'a ValueShape, new: &'a ValueShape) {
        use ValueShape::{Added, Example, List, Map, Named, Optional, Plain, Tuple, Unit};
        match (old, new) {
            (Unit, Unit) | (Example | Plain(_), Example) | (Example, Plain(_)) => {}
            (Plain(old), Plain(new)) if old == new => {}
            (Named(old), Named(new)) => self.types(old, new),
            (Optional(old), Optional(new)) => self.shapes(place, old, new),
            (List(old), List(new)) | (Map(old), Map(new)) | (Tuple(old), Tuple(new))
                if old.len() == new.len() =>
            {
                for (old, new) in old.iter().zip(new) {
                    self.shapes(place, old, new);
                }
            }
            (
                Added { version, is_required, value: old },
                Added { version: now, is_required: is_now, value: new },
            ) if version == now && is_required == is_now => self.shapes(place, old, new),
            _ => self.report(format!("{place} has changed its type from {old:?} to {new:?}")),
        }
    }

    fn types(&mut self, old: &'a str, new: &'a str) {
        if !self.visited.insert([old, new]) {
            return;
        }
        let owner = short_name(new);
        match (&self.old.types[old], &self.new.types[new]) {
            (TypeDefinition::Struct(old), TypeDefinition::Struct(new)) => {
                let (known, added): (Vec<_>, Vec<_>) = new.iter().partition(|field| has_member(old, field));
                self.members(&owner, old, &known);
                for field in added {
                    if !matches!(field.shape, ValueShape::Added { version, .. } if version > self.old.protocol)
                    {
                        let name = &field.name;
                        self.report(format!("{owner}.{name} is new: declare it as Since or HintSince, with a new protocol version"));
                    }
                }
            }
            (TypeDefinition::Enum(old), TypeDefinition::Enum(new)) => {
                self.members(&owner, old, &Vec::from_iter(new));
                let added = new.iter().filter(|variant| !has_member(old, variant));
                self.found.additions.extend(added.map(|variant| format!("{owner}.{}", variant.name)));
            }
            _ => self.report(format!("{owner} has changed between struct and enum")),
        }
    }

    fn members(&mut self, owner: &str, old: &'a [TypeMember], new: &[&'a TypeMember]) {
        for (position, member) in old.iter().enumerate() {
            let place = format!("{owner}.{}", member.name);
            match new.iter().position(|other| other.name == member.name) {
                None => {
                    self.report(format!("{place} was removed; to rename it, use serde's attribute 'rename'"))
                }
                Some(now) if self.is_positional && now != position => {
                    return self
                        .report(format!("{place} has moved; keep the order, and add variants at the end"));
                }
                Some(now) => self.shapes(&place, &member.shape, &new[now].shape),
            }
        }
    }
}

fn has_member(members: &[TypeMember], wanted: &TypeMember) -> bool {
    members.iter().any(|member| member.name == wanted.name)
}
