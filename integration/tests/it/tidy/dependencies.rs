//! The number of packages is limited, so that a first build stays fast.

use std::collections::BTreeSet;
use std::process::Command;

use super::root;

/// Maximum number of packages that are compiled for the program `meseta`, its own packages included. Lower this
/// number when a dependency is removed.
const MAX_PACKAGES: usize = 198;

/// Returns the distinct packages, with their versions, in the output of `cargo tree --prefix none`.
fn packages(tree: &str) -> BTreeSet<&str> {
    tree.lines()
        .map(|line| line.split(" (").next().unwrap_or(line).trim())
        .filter(|line| !line.is_empty())
        .collect()
}

#[test]
fn first_build_compiles_few_packages() {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let arguments =
        ["tree", "--offline", "--package", "meseta", "--edges", "normal,build", "--prefix", "none"];
    let output = Command::new(cargo).args(arguments).current_dir(root()).output().expect("cargo must run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let packages = packages(&tree);
    assert!(packages.len() > 10, "{packages:?}");
    assert!(
        packages.len() <= MAX_PACKAGES,
        "meseta needs {} packages instead of at most {MAX_PACKAGES}; `cargo tree -p meseta -e normal,build` shows why",
        packages.len()
    );
    println!("meseta needs {} packages, at most {MAX_PACKAGES} are allowed", packages.len());
}

#[test]
fn packages_are_counted_once() {
    let tree = "meseta v0.1.0 (/work/meseta)\nserde v1.0.1\nserde v1.0.1 (*)\nserde_derive v1.0.1 (proc-macro)\nbytes v1.0.0\nbytes v2.0.0\n\n";
    assert_eq!(packages(tree).len(), 5);
}
