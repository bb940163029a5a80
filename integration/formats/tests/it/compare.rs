//! Decides whether the present program reads the formats of an earlier release without a loss.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::program::{EVENTS_FOR_FRAMEWORKS, OPERATION};
use crate::recorder::FormatRecorder;
use crate::schema::{FormatKind, Release, TypeDefinition, TypeMember, ValueShape, short_name};

/// The formats that must omit a new field while it has its default, because the previous release reads them in a backup.
const EXACT_FORMATS: [&str; 4] =
    ["registry: policy", "registry: hosts", "keys in the registry", "keyring of a master"];
/// The field with a job file, which must omit such fields too, because stored fingerprints hash its JSON.
const JOB_FILE: &str = "spec";

/// Returns the incompatible changes.
pub(crate) fn compare(old: &Release, present: &FormatRecorder) -> BTreeSet<String> {
    let new = &present.release;
    let mut found = BTreeSet::new();
    for (name, format) in &old.formats {
        let Some(now) = new.formats.get(name).filter(|now| now.kind == format.kind) else {
            found.insert(format!("'{name}' was removed, or has another encoding"));
            continue;
        };
        let mut walk = ShapeWalk {
            old,
            new,
            is_positional: format.kind == FormatKind::Message,
            has_old_readers: EVENTS_FOR_FRAMEWORKS.contains(&name.as_str()),
            visited: BTreeSet::new(),
            found: &mut found,
        };
        walk.shapes(name, &format.shape, &now.shape);
        found.extend(old.samples[name].iter().find_map(|sample| check_sample(present, name, sample)));
    }
    for (name, text) in &old.constants {
        if new.constants.get(name) != Some(text) {
            found.insert(format!("'{name}' must stay '{text}'"));
        }
    }
    found
}

/// The present program must read a sample, and write all of it again. Only a format with names may gain fields.
fn check_sample(present: &FormatRecorder, name: &str, sample: &str) -> Option<String> {
    let rewritten = match present.rewrite(name, sample) {
        Ok(rewritten) => rewritten,
        Err(error) => return Some(format!("a recorded '{name}' cannot be read: {error}")),
    };
    let json = |text: &str| serde_json::from_slice::<Value>(text.as_bytes()).unwrap();
    let is_whole = match present.release.formats[name].kind {
        FormatKind::Message => rewritten == sample,
        FormatKind::Json if EXACT_FORMATS.contains(&name) => rewritten == sample,
        FormatKind::Json => contains(&json(&rewritten), &json(sample)),
        // An entry names the format of its writer, and is never written again. The snapshots show what it has stored.
        FormatKind::Custom if name == OPERATION => true,
        // The comparison of the structures finds the fields that a longer encoding has lost.
        FormatKind::Custom => rewritten == sample || rewritten.len() > sample.len(),
    };
    (!is_whole).then(|| format!("'{name}' is written differently: {sample:.300} has become {rewritten:.300}"))
}

/// Reports whether two values differ at most in further fields of the new one.
fn contains(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            new.get(JOB_FILE) == old.get(JOB_FILE)
                && old.iter().all(|(name, old)| new.get(name).is_some_and(|new| contains(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| contains(new, old))
        }
        _ => new == old,
    }
}

/// Compares the types of one format by their structure, so that they can be renamed and moved.
struct ShapeWalk<'a> {
    old: &'a Release,
    new: &'a Release,
    is_positional: bool,
    /// Whether programs of the earlier release receive this format.
    has_old_readers: bool,
    /// The pairs of an old and a new type.
    visited: BTreeSet<[&'a str; 2]>,
    found: &'a mut BTreeSet<String>,
}

impl<'a> ShapeWalk<'a> {
    fn report(&mut self, problem: String) {
        self.found.insert(problem);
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
            (Added { value: old }, _) => self.shapes(place, old, new),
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
                self.members(&owner, old, new);
                if self.is_positional && new.len() > old.len() {
                    self.report(format!("{owner} has a new field, which a positional message cannot get"));
                }
            }
            (TypeDefinition::Enum(old), TypeDefinition::Enum(new)) => {
                self.members(&owner, old, new);
                if self.has_old_readers && new.len() > old.len() {
                    self.report(format!(
                        "{owner} has a new variant, which frameworks cannot read; add a field"
                    ));
                }
            }
            _ => self.report(format!("{owner} has changed between struct and enum")),
        }
    }

    fn members(&mut self, owner: &str, old: &'a [TypeMember], new: &'a [TypeMember]) {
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
