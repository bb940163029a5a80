//! HTTP endpoints for files, compatible with those of Mesos.

use std::fmt::Write;

use serde::Serialize;
use tokio::sync::mpsc;

use super::{FileInfo, Files, FilesError, ReadFile, list};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use libactor::shell::ShellInstall;
use libactor::{Edge, Machine};

/// Endpoints below `/files`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// Lists a directory: `/files/browse?path=`
    Browse,
    /// Returns a part of a file: `/files/read?path=&offset=&length=`
    Read,
    /// Returns a whole file: `/files/download?path=`
    Download,
    /// Lists the attached paths: `/files/debug`
    Debug,
}

impl Endpoint {
    /// Lists all endpoints with their two paths (older tools use the second) and their help texts.
    pub const ALL: [(Self, [&'static str; 2], &'static str); 4] = [
        (
            Self::Browse,
            ["/files/browse", "/files/browse.json"],
            "lists the entries of a directory: path, nlink, size, mtime, mode, uid, gid. Parameter: path",
        ),
        (
            Self::Read,
            ["/files/read", "/files/read.json"],
            "returns a part of a file, at most 64 KiB. Parameters: path, offset (-1 or none: size only), length",
        ),
        (
            Self::Download,
            ["/files/download", "/files/download.json"],
            "returns a whole file. Parameter: path",
        ),
        (
            Self::Debug,
            ["/files/debug", "/files/debug.json"],
            "lists the virtual paths and the real paths that they stand for",
        ),
    ];

    /// Handles a request. All methods are treated alike, except that HEAD of a download sends no body.
    pub async fn answer(self, files: &Files, request: &HttpRequest) -> HttpResponse {
        let answer = match self {
            Self::Browse => browse(files, request).await,
            Self::Read => read(files, request).await,
            Self::Download => download(files, request).await,
            Self::Debug => debug(files).await,
        };
        answer.unwrap_or_else(|error| error.response())
    }
}

/// Serves the files as `/files/...` of an actor that runs a machine, and of the node if the actor is its
/// delegate.
///
/// # Panics
/// If the actor already has such routes.
pub fn install<M: Machine + 'static, E: Edge<M>>(files: &Files, install: &mut ShellInstall<'_, M, E>)
where
    M::Input: Send,
{
    for (endpoint, paths, help) in Endpoint::ALL {
        for path in paths {
            let files = files.clone();
            install.route(path, help, move |request| {
                let files = files.clone();
                async move { endpoint.answer(&files, &request).await }
            });
        }
    }
}

async fn browse(files: &Files, request: &HttpRequest) -> Result<HttpResponse, FilesError> {
    let found = files.find(path(request)?)?;
    let hidden_names = files.shared.hidden_names;
    files
        .access(found, move |found| {
            let infos = list::visible(found, hidden_names)?;
            json(&infos.iter().map(InfoJson::new).collect::<Vec<_>>())
        })
        .await
}

/// Fields in Mesos's order.
#[derive(Serialize)]
struct InfoJson<'a> {
    gid: &'a str,
    mode: String,
    /// Whole seconds as a floating-point number, as in Mesos.
    mtime: f64,
    nlink: u64,
    path: &'a str,
    size: u64,
    uid: &'a str,
}

impl<'a> InfoJson<'a> {
    fn new(info: &'a FileInfo) -> Self {
        Self {
            gid: &info.gid,
            mode: info.mode_text(),
            mtime: info.mtime.div_euclid(1_000_000_000) as f64,
            nlink: info.nlink,
            path: &info.path,
            size: info.size,
            uid: &info.uid,
        }
    }
}

/// Fields in Mesos's order.
#[derive(Serialize)]
struct ReadJson {
    data: String,
    offset: u64,
}

/// The parameters of `/files/read`, for servers that produce some of the files themselves.
#[derive(Clone, Copy, Debug)]
pub struct ReadQuery<'a> {
    /// The virtual path.
    pub path: &'a str,
    /// Start of the part, in bytes. Absent if only the size is requested, as a log viewer does first.
    pub offset: Option<u64>,
    /// Maximum length of the part, in bytes.
    pub length: Option<u64>,
}

impl<'a> ReadQuery<'a> {
    /// Parses the parameters of a request.
    ///
    /// # Errors
    /// A parameter is missing or invalid.
    pub fn of(request: &'a HttpRequest) -> Result<Self, FilesError> {
        Ok(Self {
            path: path(request)?,
            offset: number(request, "offset")?,
            length: number(request, "length")?,
        })
    }
}

impl ReadFile {
    /// Returns the response of `/files/read`.
    pub fn response(&self) -> HttpResponse {
        json(&ReadJson { data: text(&self.data), offset: self.offset })
            .unwrap_or_else(|error| error.response())
    }
}

async fn read(files: &Files, request: &HttpRequest) -> Result<HttpResponse, FilesError> {
    let query = ReadQuery::of(request)?;
    Ok(files.read(query.path, query.offset, query.length).await?.response())
}

async fn download(files: &Files, request: &HttpRequest) -> Result<HttpResponse, FilesError> {
    let download = files.download(path(request)?).await?;
    let disposition = disposition(&download.name);
    let kind = content_type(&download.name);
    let size = download.size.to_string();
    let chunks = match request.method {
        Method::HEAD => mpsc::channel(1).1,
        _ => download.chunks(),
    };
    Ok(HttpResponse::stream(kind, chunks)
        .with_header("content-length", &size)
        .with_header("content-disposition", &disposition)
        // Browsers must not guess a type from contents that a task has written.
        .with_header("x-content-type-options", "nosniff"))
}

async fn debug(files: &Files) -> Result<HttpResponse, FilesError> {
    let of = files.clone();
    files.run_blocking(move || json(&of.debug())).await
}

fn path(request: &HttpRequest) -> Result<&str, FilesError> {
    let path = request.query.get("path").filter(|path| !path.is_empty());
    path.map(String::as_str).ok_or_else(|| FilesError::Invalid("Expecting 'path=value' in query.".to_owned()))
}

/// Returns a number from the query, or `None` if it is missing or -1.
fn number(request: &HttpRequest, name: &str) -> Result<Option<u64>, FilesError> {
    let Some(text) = request.query.get(name) else { return Ok(None) };
    let Ok(number) = text.parse::<i64>() else {
        let text: String = text.chars().take(200).collect();
        return Err(FilesError::Invalid(format!(
            "Failed to parse {name}: Failed to convert '{text}' to number."
        )));
    };
    match u64::try_from(number) {
        Ok(number) => Ok(Some(number)),
        Err(_) if number == -1 => Ok(None),
        Err(_) => {
            let rejected = if name == "offset" { "Negative offset" } else { "Negative length" };
            Err(FilesError::Invalid(format!("{rejected} provided: {number}.")))
        }
    }
}

/// Encodes a response. The HTTP server itself handles `?jsonp=`.
fn json<T: Serialize>(value: &T) -> Result<HttpResponse, FilesError> {
    let failed = |error| FilesError::Failed(format!("cannot encode the response as JSON: {error}."));
    let json = serde_json::to_vec(value).map_err(failed)?;
    Ok(HttpResponse::new(StatusCode::OK, "application/json", json))
}

/// Decodes bytes as text and replaces invalid UTF-8. An incomplete character at the end is left for the next
/// read, unless there is nothing before it. Thus, a client that continues at the end of the returned text
/// gets every character.
fn text(data: &[u8]) -> String {
    let whole = (1..=3.min(data.len())).find_map(|back| {
        let cut = data.len() - back;
        let broken = std::str::from_utf8(&data[cut..]).is_err_and(|error| error.error_len().is_none());
        (broken && cut > 0).then_some(cut)
    });
    String::from_utf8_lossy(&data[..whole.unwrap_or(data.len())]).into_owned()
}

/// Returns the `Content-Disposition` header: in Mesos's form, except for names that need encoding.
fn disposition(name: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "!#$&+-.^_`|~@=:".contains(c);
    if !name.is_empty() && name.chars().all(plain) {
        return format!("attachment; filename={name}");
    }
    let ascii: String = name
        .chars()
        .map(|c| if (c == ' ' || c.is_ascii_graphic()) && !matches!(c, '"' | '\\') { c } else { '_' })
        .collect();
    let mut encoded = String::new();
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            write!(encoded, "%{byte:02X}").expect("writing to a string cannot fail");
        }
    }
    format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{encoded}")
}

/// Returns the content type for a file name extension.
fn content_type(name: &str) -> &'static str {
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    match ending.to_ascii_lowercase().as_str() {
        "txt" | "text" | "conf" | "c" | "h" | "py" | "sh" => "text/plain",
        "htm" | "html" => "text/html",
        "css" => "text/css",
        "csv" => "text/csv",
        "xml" => "text/xml",
        "js" => "application/javascript",
        "json" => "application/json",
        "pdf" => "application/pdf",
        "zip" => "application/zip",
        "tar" => "application/x-tar",
        "gz" | "tgz" => "application/gzip",
        "gif" => "image/gif",
        "jpg" | "jpeg" => "image/jpeg",
        "png" => "image/png",
        "svg" => "image/svg+xml",
        "ico" => "image/x-icon",
        "mp3" => "audio/mpeg",
        "mp4" => "video/mp4",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_ends_between_characters() {
        let euro = "\u{20ac}".as_bytes();
        let smile = "\u{1f600}".as_bytes();
        for (data, expected) in [
            (b"".to_vec(), ""),
            (b"abc".to_vec(), "abc"),
            (euro.to_vec(), "\u{20ac}"),
            ([b"a", &euro[..1]].concat(), "a"),
            ([b"a", &euro[..2]].concat(), "a"),
            ([b"a", &smile[..3]].concat(), "a"),
            // Nothing precedes the incomplete character. It is replaced, because an empty result would look
            // like the end.
            (euro[..2].to_vec(), "\u{fffd}"),
            // Starts and ends within a character.
            ([&euro[1..], b"a", &euro[..2]].concat(), "\u{fffd}\u{fffd}a"),
            // Invalid UTF-8.
            (vec![b'a', 0xff, b'b'], "a\u{fffd}b"),
            (vec![b'a', 0x80], "a\u{fffd}"),
            (vec![0xff, 0xfe, 0xfd], "\u{fffd}\u{fffd}\u{fffd}"),
        ] {
            assert_eq!(text(&data), expected, "{data:?}");
        }
    }

    #[test]
    fn file_names_are_encoded_for_headers() {
        for (name, expected) in [
            ("stdout", "attachment; filename=stdout"),
            ("m.vm.root.log.INFO.2026-1.3", "attachment; filename=m.vm.root.log.INFO.2026-1.3"),
            ("a b", "attachment; filename=\"a b\"; filename*=UTF-8''a%20b"),
            ("a\"\r\nx: y", "attachment; filename=\"a___x: y\"; filename*=UTF-8''a%22%0D%0Ax%3A%20y"),
            ("\u{20ac};", "attachment; filename=\"_;\"; filename*=UTF-8''%E2%82%AC%3B"),
            ("", "attachment; filename=\"\"; filename*=UTF-8''"),
        ] {
            assert_eq!(disposition(name), expected);
            assert!(expected.chars().all(|c| (' '..='~').contains(&c)));
        }
    }

    #[test]
    fn content_type_depends_on_the_extension() {
        for (name, expected) in [
            ("black.GIF", "image/gif"),
            ("a.tar.gz", "application/gzip"),
            ("stdout", "application/octet-stream"),
            ("gif", "application/octet-stream"),
            ("x.21063", "application/octet-stream"),
        ] {
            assert_eq!(content_type(name), expected);
        }
    }
}
