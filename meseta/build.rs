//! Records the time of the build, and the commit from which the program is built, if the sources are in a git repository.
//! `SOURCE_DATE_EPOCH` sets another time, for reproducible builds.
//!
//! Also lists the files of the web interface, which become a part of the program.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

#[expect(clippy::disallowed_methods, reason = "the time of the build is the real time")]
fn main() {
    list_web_files().expect("the directory web must be readable");
    let git = |arguments: &[&str]| {
        let output =
            Command::new("git").args(arguments).output().ok().filter(|output| output.status.success());
        output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
    };
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    let set = std::env::var("SOURCE_DATE_EPOCH").ok().and_then(|text| text.parse().ok());
    let built_at = set.unwrap_or_else(now);
    println!("cargo::rustc-env=MESETA_BUILD_TIME={built_at}");
    println!("cargo::rustc-env=MESETA_BUILD_DATE={}", date(built_at));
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

/// Writes `web_files.rs`, an expression with all files of `web/` that browsers load.
fn list_web_files() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=../web");
    let mut entries = Vec::new();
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
    let output = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo must set OUT_DIR"));
    std::fs::write(output.join("web_files.rs"), format!("&[\n{}]", entries.concat()))
}

/// Formats seconds since 1970 as Mesos does: `2026-11-20 17:01:28 UTC`.
fn date(seconds: u64) -> String {
    let (mut day, second) = (seconds / 86_400, seconds % 86_400);
    let is_leap =
        |year: u64| year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let mut year = 1970;
    while day >= 365 + u64::from(is_leap(year)) {
        day -= 365 + u64::from(is_leap(year));
        year += 1;
    }
    let mut month = 1;
    for days in [31, 28 + u64::from(is_leap(year)), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
        if day < days {
            break;
        }
        day -= days;
        month += 1;
    }
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    format!("{year}-{month:02}-{:02} {hour:02}:{minute:02}:{second:02} UTC", day + 1)
}
