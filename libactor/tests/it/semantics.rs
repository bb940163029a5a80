//! Checks the test names in SEMANTICS.md.

/// Every guarantee in SEMANTICS.md names its test as `file::test`.
#[test]
fn every_test_in_semantics_exists() {
    let files = [
        ("actors", include_str!("actors.rs")),
        ("bodies", include_str!("bodies.rs")),
        ("cluster", include_str!("cluster.rs")),
        ("ending", include_str!("ending.rs")),
        ("generated", include_str!("generated.rs")),
        ("handles", include_str!("handles.rs")),
        ("hostile", include_str!("hostile.rs")),
        ("http", include_str!("http.rs")),
        ("links", include_str!("links.rs")),
        ("local", include_str!("local.rs")),
        ("mutations", include_str!("mutations.rs")),
        ("remote", include_str!("remote.rs")),
        ("requests", include_str!("requests.rs")),
        ("resumption", include_str!("resumption.rs")),
        ("shell", include_str!("shell.rs")),
        ("streams", include_str!("streams.rs")),
        ("supervise", include_str!("supervise.rs")),
    ];
    let semantics = include_str!("../../SEMANTICS.md");
    let mut named = Vec::new();
    for word in semantics.split('`').skip(1).step_by(2) {
        if let Some((file, test)) = word.split_once("::") {
            let (_, text) = files.iter().find(|(name, _)| *name == file).expect("the file exists");
            assert!(text.contains(&format!("fn {test}(")), "{word}");
            named.push(test);
        }
    }
    assert!(named.len() > 30, "{named:?}");
    for (file, text) in files {
        let text = text.replace("#[libactor::test]", "#[tokio::test]");
        let tests = text
            .split("#[tokio::test]")
            .skip(1)
            .filter_map(|rest| rest.split("fn ").nth(1)?.split('(').next());
        for test in tests {
            assert!(named.contains(&test), "SEMANTICS.md does not name {file}::{test}");
        }
    }
}
