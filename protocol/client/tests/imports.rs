//! The client must build for a laptop: it may import no daemon, and nothing that needs the kernel of Linux.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use toml::Table;

/// The packages of the workspace that the client may import, directly or through others.
const PORTABLE_PACKAGES: [&str; 11] = [
    "libactor",
    "libactor-codec",
    "libactor-macros",
    "meseta-access",
    "meseta-api",
    "meseta-client",
    "meseta-driver",
    "meseta-logins",
    "meseta-net-client",
    "meseta-protocol",
    "meseta-wire",
];

/// Libraries that only work on Linux, or that only servers need.
const SERVER_LIBRARIES: [&str; 9] = [
    "axum",
    "cgroups-rs",
    "netlink-packet-route",
    "nvml-wrapper",
    "raft",
    "rustix",
    "sled",
    "syscall-names",
    "tonic",
];

fn manifest(directory: &Path) -> Table {
    fs::read_to_string(directory.join("Cargo.toml"))
        .expect("the manifest exists")
        .parse()
        .expect("it is TOML")
}

#[test]
fn the_client_imports_no_daemon_and_nothing_that_needs_linux() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let workspace = manifest(&root);
    let declared = workspace["workspace"]["dependencies"].as_table().unwrap();
    let directories: BTreeMap<&str, &str> = declared
        .iter()
        .filter_map(|(name, entry)| Some((name.as_str(), entry.get("path")?.as_str()?)))
        .collect();

    let mut imported = BTreeSet::new();
    let mut pending = vec!["meseta-client".to_owned()];
    while let Some(package) = pending.pop() {
        if !imported.insert(package.clone()) {
            continue;
        }
        assert!(!SERVER_LIBRARIES.contains(&package.as_str()), "the client imports {package}");
        let Some(directory) = directories.get(package.as_str()) else { continue };
        assert!(PORTABLE_PACKAGES.contains(&package.as_str()), "the client imports {package}");
        if let Some(dependencies) = manifest(&root.join(directory)).get("dependencies") {
            // Optional dependencies belong to features that only daemons enable.
            let required =
                dependencies.as_table().unwrap().iter().filter(|(_, entry)| entry.get("optional").is_none());
            pending.extend(required.map(|(name, _)| name.clone()));
        }
    }
    assert!(imported.contains("ureq"), "the manifests were not followed: {imported:?}");
}
