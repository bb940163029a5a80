//! The files of the web interface.

use master::WebFile;

/// The content of `web/` and the manual, as listed by `build.rs`.
pub(crate) const FILES: &[WebFile] = include!(concat!(env!("OUT_DIR"), "/web_files.rs"));

#[cfg(test)]
mod tests {
    use super::FILES;

    #[test]
    fn web_interface_is_small() {
        let own = FILES.iter().filter(|file| !file.path.starts_with("manual/"));
        assert!(own.clone().map(|file| file.content.len()).sum::<usize>() <= 300_000);
        for file in own {
            assert!(file.content.lines().count() <= 500, "split web/{}", file.path);
        }
    }
}
