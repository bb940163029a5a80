//! The file with the whitelist of agents, one host name in each line.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::Clock;

/// Time between two reads of the file. Source: Mesos `WHITELIST_WATCH_INTERVAL`.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum size of the file, in bytes: room for a hundred thousand names of maximum length.
const MAX_BYTES: u64 = 25 << 20;

/// Reads a whitelist.
///
/// # Errors
/// If the file cannot be read, or is too large.
fn read(path: &Path) -> io::Result<BTreeSet<String>> {
    let mut text = String::new();
    std::fs::File::open(path)?.take(MAX_BYTES + 1).read_to_string(&mut text)?;
    if text.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("the file has more than {MAX_BYTES} bytes")));
    }
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

/// Reads the file regularly and reports its content whenever it has changed. If the file becomes unreadable,
/// the previous content stays valid. Ends when `report` returns `false`.
pub(crate) async fn watch(path: PathBuf, clock: Clock, report: impl AsyncFn(BTreeSet<String>) -> bool) {
    let mut reported = None;
    let mut logged_error = None;
    loop {
        let file = path.clone();
        let Ok(content) = tokio::task::spawn_blocking(move || read(&file)).await else { return };
        match content {
            Ok(hosts) => {
                logged_error = None;
                if reported.as_ref() != Some(&hosts) && !report(hosts.clone()).await {
                    return;
                }
                reported = Some(hosts);
            }
            Err(error) if logged_error != Some(error.kind()) => {
                tracing::error!(path = %path.display(), %error, "cannot read the whitelist; the previous one stays valid");
                logged_error = Some(error.kind());
            }
            Err(_) => {}
        }
        clock.sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use libactor::Time;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn changes_of_the_file_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("whitelist");
        std::fs::write(&path, "h1\n\n h2 \r\n").unwrap();
        let (sender, mut reports) = mpsc::channel(1);
        let clock = Clock::manual(Time::default());
        let report = async move |hosts: BTreeSet<String>| sender.send(hosts).await.is_ok();
        let watching = watch(path.clone(), clock.clone(), report);
        let test = async {
            assert_eq!(reports.recv().await, Some(["h1".to_owned(), "h2".to_owned()].into()));
            std::fs::remove_file(&path).unwrap();
            clock.advance(INTERVAL);
            std::fs::write(&path, "h3").unwrap();
            let advance = async {
                loop {
                    clock.advance(INTERVAL);
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                hosts = reports.recv() => assert_eq!(hosts, Some(["h3".to_owned()].into())),
                () = advance => {}
            }
        };
        tokio::select! {
            () = watching => panic!("the file is watched as long as reports are accepted"),
            () = test => {}
        }
    }
}
