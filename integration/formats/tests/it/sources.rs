//! Finds the types that the program can deserialize, so that no new message or record stays unlisted.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Folders without code of the program.
const SKIPPED: [&str; 9] =
    ["bench", "benches", "examples", "fuzz", "integration", "node_modules", "target", "tests", "tests.rs"];

/// A type that implements `Deserialize`.
#[derive(Debug)]
struct DeclaredType {
    /// The path of its file in the workspace.
    file: String,
    name: String,
    /// Whether it has a name on the wire.
    is_message: bool,
}

impl DeclaredType {
    /// Reports whether a path in Rust, such as `jobs_core::store::attempt::Attempt`, names this type.
    fn has_path(&self, path: &str) -> bool {
        let Some((package, file)) = self.file.split_once("/src/") else { return false };
        // No library can have the name `core`.
        let library = package.replace("/core", "_core").rsplit('/').next().unwrap().replace('-', "_");
        let modules = file.trim_end_matches(".rs").split('/').filter(|part| !["mod", "lib"].contains(part));
        // The library in `jobs/actors` has the name `meseta_actors`.
        let path = path.strip_prefix("meseta_").unwrap_or(path);
        path.split("::").eq([library.as_str()].into_iter().chain(modules).chain([self.name.as_str()]))
    }

    /// Reports whether a line of `exempt.txt` covers this type: a path alone, or a file with the names of types.
    fn is_exempted_by(&self, line: &str) -> bool {
        match line.split_once(' ') {
            Some((file, names)) => file == self.file && names.split(' ').any(|name| name == self.name),
            None => self.file.starts_with(line) && !self.is_message,
        }
    }
}

fn types_in(file: &str, text: &str) -> Vec<DeclaredType> {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut found = Vec::new();
    let mut attributes = String::new();
    for line in code.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        let words: Vec<&str> =
            line.split(|letter: char| !letter.is_alphanumeric() && letter != '$').collect();
        let is_manual = line.starts_with("impl<") && line.contains("Deserialize<'de> for ");
        let keywords: &[&str] = if is_manual { &["for"] } else { &["struct", "enum"] };
        let declaration = words.windows(2).find(|pair| keywords.contains(&pair[0]) && !line.starts_with('#'));
        let Some(&[_, name]) = declaration else {
            if line.starts_with("#[") || !attributes.is_empty() {
                attributes.push_str(line);
            }
            if line.ends_with(['{', '}', ';']) {
                attributes.clear();
            }
            continue;
        };
        let has_macro = attributes.contains("#[message") || attributes.contains("#[libactor::message");
        if (is_manual || has_macro || attributes.contains("Deserialize")) && !name.starts_with('$') {
            let is_message = has_macro || attributes.contains("rename = \"meseta.");
            found.push(DeclaredType { file: file.to_owned(), name: name.to_owned(), is_message });
        }
        attributes.clear();
    }
    found
}

fn collect(root: &Path, directory: &Path, found: &mut Vec<DeclaredType>) {
    for entry in fs::read_dir(root.join(directory)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = directory.join(&name);
        if name.starts_with('.') || SKIPPED.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            collect(root, &path, found);
        } else if name.ends_with(".rs") {
            found.extend(types_in(path.to_str().unwrap(), &fs::read_to_string(entry.path()).unwrap()));
        }
    }
}

/// Returns the types that are neither part of a listed format nor exempt, and the exemptions of no type.
pub(crate) fn unlisted(present: &crate::recorder::FormatRecorder) -> Vec<String> {
    let mut declared = Vec::new();
    collect(crate::directory().ancestors().nth(2).unwrap(), Path::new(""), &mut declared);
    let names = present.exploration.reached.iter().chain(present.release.types.keys());
    let reached: BTreeSet<&str> =
        names.flat_map(|name| name.split(['<', '>', ',', ' ', '(', ')', '[', ']', ';'])).collect();
    let exemptions = crate::entries("exempt.txt");
    let unused = exemptions.iter().filter(|line| !declared.iter().any(|one| one.is_exempted_by(line)));
    let mut problems: Vec<String> =
        unused.map(|line| format!("integration/formats/exempt.txt: '{line}' matches no type")).collect();
    for one in declared {
        let is_reached = reached.iter().any(|path| path.ends_with(&one.name) && one.has_path(path));
        if !is_reached && !exemptions.iter().any(|line| one.is_exempted_by(line)) {
            problems.push(format!(
                "{} {}: list it in the crate's formats.rs, or in integration/formats/exempt.txt",
                one.file, one.name
            ));
        }
    }
    problems.sort();
    problems
}

#[test]
fn derived_and_manual_implementations_are_found() {
    let text = "use serde::Deserialize;\nstruct Plain;\n#[derive(\nDebug,\nDeserialize,\n)]\npub(crate) enum Derived {}\n\
                #[message]\nstruct Sent(u8);\nimpl<'de> Deserialize<'de> for Manual {}";
    let found = types_in("master/src/core/mod.rs", text);
    assert_eq!(Vec::from_iter(found.iter().map(|one| &one.name)), ["Derived", "Sent", "Manual"]);
    assert!(found[0].has_path("master::core::Derived") && !found[0].has_path("agent::core::Derived"));
    assert!(found[0].is_exempted_by("master/") && !found[1].is_exempted_by("master/"));
}
