//! Parses the URIs of a command. A URI can end in `#sha256=<64 hexadecimal digits>`: if the content has
//! another checksum, the task fails. Mesos has no field for that, and the fragment of a URI is never sent to
//! a server.

use std::path::{Path, PathBuf};

use protocol::Uri;
use protocol::upload::ChunkHash;
use serde::{Deserialize, Serialize};

use super::external::ExternalSource;
use super::s3::{S3Error, S3Object};
use super::settings::FetcherSettings;
use super::variables::TaskVariables;
use crate::launch::logger::layout;

/// Maximum length of a URI in a message, in bytes.
const MAX_MESSAGE_BYTES: usize = 512;
const SHA256_FRAGMENT: &str = "#sha256=";
/// Maximum length of inline content in base64. It is passed in an environment variable, which Linux limits to 128 KiB.
const MAX_INLINE_BYTES: usize = 96 << 10;
/// Output files of the task in the sandbox.
const TASK_OUTPUT_FILES: [&str; 2] = ["stdout", "stderr"];

/// The endings of the names of archives. The first match counts.
const ARCHIVE_ENDINGS: [(&str, Archive); 9] = [
    (".tar", Archive::Tar(Compression::None)),
    (".tar.gz", Archive::Tar(Compression::Gzip)),
    (".tgz", Archive::Tar(Compression::Gzip)),
    (".tar.xz", Archive::Tar(Compression::Xz)),
    (".txz", Archive::Tar(Compression::Xz)),
    (".tar.bz2", Archive::Tar(Compression::Bzip2)),
    (".tbz2", Archive::Tar(Compression::Bzip2)),
    (".gz", Archive::Gzip),
    (".zip", Archive::Zip),
];

/// Location from which to fetch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Source {
    /// URL with the scheme `http` or `https`.
    Http(String),
    /// Absolute path on the agent's host.
    File(PathBuf),
    /// Content of a `data:` URI, in base64. Not in Mesos.
    Inline(String),
    S3(S3Object),
    External(ExternalSource),
    /// An upload of the task's team, which the agent writes to the standard input. Not in Mesos.
    Upload(ChunkHash),
}

/// Treatment of a fetched file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Handling {
    Keep,
    /// Make it executable.
    Executable,
    /// Extract the archive.
    Unpack(Archive),
}

/// Archive formats, recognized by the file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Archive {
    /// `.tar`, possibly compressed.
    Tar(Compression),
    /// `.gz`, a single compressed file.
    Gzip,
    Zip,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Compression {
    None,
    Gzip,
    Xz,
    Bzip2,
}

/// A parsed URI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FetchItem {
    pub(super) source: Source,
    /// Path of the file, relative to the sandbox.
    pub(super) name: String,
    pub(super) handling: Handling,
    pub(super) cache: bool,
    /// Expected checksum, in lower case.
    pub(super) sha256: Option<String>,
}

/// Reason why a URI cannot be fetched at all.
#[derive(Debug, thiserror::Error)]
pub(super) enum UriError {
    #[error("it has no file name; set output_file")]
    NoFileName,
    #[error("output_file '{name}' is not a path within the sandbox")]
    OutsideSandbox { name: String },
    #[error("'{first}' is the task's output; set another output_file")]
    Reserved { first: String },
    #[error("'{sum}' is not a SHA-256 checksum of 64 hexadecimal digits")]
    Checksum { sum: String },
    #[error("its content is longer than {MAX_INLINE_BYTES} bytes; use http or https")]
    TooLong,
    #[error("use file:///path for a file on the agent's host")]
    RemoteFile,
    #[error(
        "scheme '{scheme}' is not supported; use http, https, s3, hdfs, ftp or file, or add it to the agent's --fetcher_programs"
    )]
    Scheme { scheme: String },
    #[error("it is a relative path, but the agent has no --frameworks_home")]
    NoHome,
    #[error("a relative path must be below --frameworks_home, without '..'")]
    OutsideHome,
    #[error(
        "a task with an image cannot see the files of the agent's host; use a volume or a URL, or ask an operator to put the file into --frameworks_home"
    )]
    HostFile,
    #[error(transparent)]
    S3(#[from] S3Error),
}

impl FetchItem {
    /// Parses a URI of a framework.
    pub(super) fn parse(
        uri: &Uri,
        settings: &FetcherSettings,
        variables: &TaskVariables,
    ) -> Result<Self, UriError> {
        let (value, sha256) = match uri.value.rsplit_once(SHA256_FRAGMENT) {
            Some((value, sum)) => (value, Some(parse_checksum(sum)?)),
            None => (uri.value.as_str(), None),
        };
        let source = parse_source(value, settings, variables)?;
        let name = match &uri.output_file {
            Some(name) => name.clone(),
            None if matches!(source, Source::Inline(_)) => String::new(),
            None if matches!(source, Source::Upload(_)) => "upload".to_owned(),
            None => file_name(value)?.to_owned(),
        };
        let parts = name.split('/').filter(|part| !matches!(*part, "" | "."));
        let first = parts.clone().next().ok_or(UriError::NoFileName)?;
        if name.starts_with('/') || parts.clone().any(|part| part == "..") || name.contains('\0') {
            return Err(UriError::OutsideSandbox { name: name.to_string() });
        }
        if is_task_output(first.as_bytes(), parts.clone().count()) {
            return Err(UriError::Reserved { first: first.to_string() });
        }
        let handling = if uri.executable {
            Handling::Executable
        } else if uri.extract {
            archive(&name).map_or(Handling::Keep, Handling::Unpack)
        } else {
            Handling::Keep
        };
        // The chunks of an upload have a cache of their own.
        let cache = uri.cache && !matches!(source, Source::Upload(_));
        Ok(Self { source, name, handling, cache, sha256 })
    }
}

fn parse_checksum(sum: &str) -> Result<String, UriError> {
    if sum.len() == 64 && sum.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(sum.to_ascii_lowercase())
    } else {
        Err(UriError::Checksum { sum: sum.to_string() })
    }
}

fn parse_source(
    value: &str,
    settings: &FetcherSettings,
    variables: &TaskVariables,
) -> Result<Source, UriError> {
    if let Some(content) = value.strip_prefix(Uri::INLINE_PREFIX) {
        return if content.len() <= MAX_INLINE_BYTES {
            Ok(Source::Inline(content.to_owned()))
        } else {
            Err(UriError::TooLong)
        };
    }
    if let Some(upload) = ChunkHash::in_uri(value) {
        return Ok(Source::Upload(upload));
    }
    let scheme = value.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
    if let Some((scheme, rest)) = &scheme
        && let Some(source) = ExternalSource::find(scheme, rest, settings, variables)
    {
        return Ok(Source::External(source));
    }
    match scheme {
        Some((scheme, rest)) if scheme == "file" => {
            let path = rest.strip_prefix("localhost").unwrap_or(rest);
            if path.starts_with('/') { Ok(Source::File(path.into())) } else { Err(UriError::RemoteFile) }
        }
        Some((scheme, rest)) if scheme == "http" || scheme == "https" => {
            Ok(Source::Http(format!("{scheme}://{rest}")))
        }
        Some((scheme, rest)) if matches!(scheme.as_str(), "s3" | "s3a" | "s3n") => {
            Ok(Source::S3(S3Object::parse(rest, variables)?))
        }
        Some((scheme, _)) => Err(UriError::Scheme { scheme: scheme.to_string() }),
        None if value.starts_with('/') => Ok(Source::File(value.into())),
        None => {
            let home = settings.frameworks_home.as_ref().ok_or(UriError::NoHome)?;
            if Path::new(value).components().all(|part| matches!(part, std::path::Component::Normal(_))) {
                Ok(Source::File(home.join(value)))
            } else {
                Err(UriError::OutsideHome)
            }
        }
    }
}

/// Returns the last component of the path, without the query.
fn file_name(value: &str) -> Result<&str, UriError> {
    let path =
        value.split_once("://").map_or(value, |(_, rest)| rest.split_once('/').map_or("", |(_, path)| path));
    let path = if value.contains("://") { path.split(['?', '#']).next().unwrap_or(path) } else { path };
    let name = path.rsplit('/').next().unwrap_or(path);
    match name {
        "" | "." | ".." => Err(UriError::NoFileName),
        name => Ok(name),
    }
}

pub(super) fn archive(name: &str) -> Option<Archive> {
    let name = name.to_ascii_lowercase();
    let found = ARCHIVE_ENDINGS.iter().find(|(ending, _)| name.ends_with(ending));
    found.map(|(_, archive)| *archive)
}

/// Returns the URI for messages: shortened, and without user name and password.
pub(super) fn redact(value: &str) -> String {
    let mut text = match value.split_once("://") {
        Some((scheme, rest)) => {
            let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
            let (authority, path) = rest.split_at(end);
            let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
            format!("{scheme}://{host}{path}")
        }
        None if value.starts_with(Uri::INLINE_PREFIX) => format!("{}...", Uri::INLINE_PREFIX),
        None => value.to_owned(),
    };
    if text.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
        text.push_str("...");
    }
    text
}

/// Returns whether a path in the sandbox, given by its first component and its number of components, belongs to
/// the task's output, which a fetched file must not replace.
pub(super) fn is_task_output(first: &[u8], components: usize) -> bool {
    first == layout::DIRECTORY.as_bytes()
        || (components == 1 && TASK_OUTPUT_FILES.iter().any(|name| name.as_bytes() == first))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(value: &str) -> Uri {
        Uri { value: value.into(), executable: false, extract: true, cache: false, output_file: None }
    }

    fn parse(value: &str) -> Result<FetchItem, UriError> {
        parse_in(&uri(value), Some("/home".into()))
    }

    fn parse_in(uri: &Uri, frameworks_home: Option<PathBuf>) -> Result<FetchItem, UriError> {
        let settings = FetcherSettings { frameworks_home, ..FetcherSettings::default() };
        FetchItem::parse(uri, &settings, &TaskVariables::default())
    }

    #[test]
    fn sources_and_names_are_parsed() {
        for (value, source, name) in [
            ("/a/b", Source::File("/a/b".into()), "b"),
            ("file:///a/b c", Source::File("/a/b c".into()), "b c"),
            ("FILE://localhost/a/b", Source::File("/a/b".into()), "b"),
            ("x/y", Source::File("/home/x/y".into()), "y"),
            ("http://h:1/p/a.b?q=/c#d", Source::Http("http://h:1/p/a.b?q=/c#d".into()), "a.b"),
            ("HTTPS://h/p", Source::Http("https://h/p".into()), "p"),
        ] {
            let item = parse(value).unwrap();
            assert_eq!((item.source, item.name.as_str()), (source, name), "{value}");
        }
    }

    #[test]
    fn invalid_uris_are_rejected() {
        let sum = "#sha256=12";
        for (value, part) in [
            ("http://h", "output_file"),
            ("http://h/", "output_file"),
            ("/a/..", "output_file"),
            ("gs://h/a", "'gs' is not supported"),
            ("file://a", "file:///path"),
            ("../a", "without '..'"),
            ("/a/stdout", "task's output"),
            ("/a/.meseta-output", "task's output"),
            (&format!("/a/b{sum}"), "64 hexadecimal"),
        ] {
            let error = parse(value).unwrap_err().to_string();
            assert!(error.contains(part), "{value}: {error}");
        }
        let error = parse_in(&uri("a"), None).unwrap_err();
        assert!(error.to_string().contains("--frameworks_home"));
        for name in ["../a", "/a", "a/../../b", "./stderr", ".", ".meseta-output/x", "./.meseta-output//a/b"]
        {
            let uri = Uri { output_file: Some(name.into()), ..uri("/a") };
            assert!(parse_in(&uri, None).is_err(), "{name}");
        }
    }

    #[test]
    fn archives_are_recognized_by_name_unless_executable() {
        let unpack = |value: &str| match parse(value).unwrap().handling {
            Handling::Unpack(archive) => Some(archive),
            _ => None,
        };
        assert_eq!(unpack("/a.TGZ"), Some(Archive::Tar(Compression::Gzip)));
        assert_eq!(unpack("/a.tar.xz"), Some(Archive::Tar(Compression::Xz)));
        assert_eq!(unpack("/a.gz"), Some(Archive::Gzip));
        assert_eq!(unpack("http://h/a.zip?x"), Some(Archive::Zip));
        assert_eq!(unpack("/a.jar"), None);
        let executable = Uri { executable: true, ..uri("/a.zip") };
        assert_eq!(parse_in(&executable, None).unwrap().handling, Handling::Executable);
        let kept = Uri { extract: false, ..uri("/a.zip") };
        assert_eq!(parse_in(&kept, None).unwrap().handling, Handling::Keep);
    }

    #[test]
    fn checksum_is_parsed() {
        let sum = "AB".repeat(32);
        let item = parse(&format!("http://h/a.zip#sha256={sum}")).unwrap();
        assert_eq!(item.sha256, Some("ab".repeat(32)));
        assert_eq!(item.source, Source::Http("http://h/a.zip".into()));
    }

    #[test]
    fn passwords_are_redacted() {
        assert_eq!(redact("https://me:secret@h/a"), "https://h/a");
        assert_eq!(redact("https://h/a@b"), "https://h/a@b");
        assert!(redact(&"ä".repeat(1000)).len() <= MAX_MESSAGE_BYTES + 3);
    }
}
