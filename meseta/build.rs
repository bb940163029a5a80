//! Records the time of the build, and the commit from which the program is built, if the sources are in a git
//! repository.
//! `SOURCE_DATE_EPOCH` sets another time, for reproducible builds.
//!
//! Also lists the files of the web interface and converts the manual, which both become a part of the program.

mod embedded_manual;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

// Only selects features: see Cargo.toml.
use regex_automata as _;

fn main() {
    let output = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo must set OUT_DIR"));
    let of_manual = embedded_manual::convert(&output).expect("the directory docs must be readable");
    list_web_files(&output, of_manual).expect("the directory web must be readable");
    let git = |arguments: &[&str]| {
        let output =
            Command::new("git").args(arguments).output().ok().filter(|output| output.status.success());
        output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
    };
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let set = std::env::var("SOURCE_DATE_EPOCH").ok().and_then(|text| text.parse().ok());
    let built_at = set.unwrap_or_else(|| UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    println!("cargo::rustc-env=MESETA_BUILD_TIME={built_at}");
    let folder = git(&["rev-parse", "--absolute-git-dir"]);
    for name in ["HEAD", "logs/HEAD"] {
        let path = Path::new(&folder).join(name);
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    println!("cargo::rustc-env=MESETA_GIT_SHA={}", git(&["rev-parse", "HEAD"]));
    println!("cargo::rustc-env=MESETA_GIT_BRANCH={}", git(&["rev-parse", "--symbolic-full-name", "HEAD"]));
}

/// Writes `web_files.rs`, an expression with all files of `web/` that browsers load, and with further entries.
fn list_web_files(output: &Path, mut entries: Vec<String>) -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=../web");
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(Path::new("../web").join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                directories.push(path);
            } else if matches!(
                path.extension().and_then(|end| end.to_str()),
                Some("html" | "js" | "css" | "svg")
            ) {
                let content =
                    format!(r#"include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../web/", {path:?}))"#);
                entries.push(format!("WebFile {{ path: {path:?}, content: {content} }},\n"));
            }
        }
    }
    entries.sort();
    std::fs::write(output.join("web_files.rs"), format!("&[\n{}]", entries.concat()))
}
