//! Serves the files of the web interface. They contain nothing about the cluster, and need no login.

use std::sync::Arc;

use bytes::Bytes;
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};

use super::{WebSettings, on_other_thread};
use crate::edge::Api;

/// Route of the start page, which libactor also serves as `/`.
pub(crate) const INDEX: &str = "/index.html";
/// Route of all other files.
pub(crate) const FILES: &str = "/ui";

/// Pages load only files of this master, run no inline code, and cannot turn texts into markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Handles requests for the start page. Browsers preserve the part after `#` in a redirect, and with it the page.
pub(crate) async fn index(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    match api.gate.redirect(&request) {
        Some(redirect) if redirect.status.is_redirection() => redirect,
        // Without a leader, the page shows the state of the masters.
        _ => respond(&api.web, &request, "index.html").await,
    }
}

/// Handles requests below [`FILES`].
pub(crate) async fn file(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    match request.rest.strip_prefix('/') {
        Some(path) => respond(&api.web, &request, path).await,
        None => HttpResponse::empty(StatusCode::TEMPORARY_REDIRECT).with_header("location", "/"),
    }
}

async fn respond(settings: &WebSettings, request: &HttpRequest, path: &str) -> HttpResponse {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return HttpResponse::method_not_allowed(&[Method::GET], &request.method);
    }
    let Some(content_type) = content_type(path) else { return HttpResponse::not_found() };
    let Some(content) = read(settings, path).await else { return HttpResponse::not_found() };
    let tag = format!("W/\"{:x}-{:x}\"", content.len(), crc32fast::hash(&content));
    let response = if request.header_items("if-none-match").any(|cached| cached == tag) {
        HttpResponse::empty(StatusCode::NOT_MODIFIED)
    } else {
        HttpResponse::new(StatusCode::OK, content_type, content)
    };
    response
        .with_header("etag", &tag)
        .with_header("cache-control", "no-cache")
        .with_header("vary", "accept-encoding")
        .with_header("content-security-policy", CONTENT_SECURITY_POLICY)
        .with_header("x-content-type-options", "nosniff")
        .with_header("referrer-policy", "same-origin")
}

/// Returns the type of a file, or `None` if no file of the interface can have this path.
fn content_type(path: &str) -> Option<&'static str> {
    if path.split('/').any(|name| name.is_empty() || name.starts_with('.')) {
        return None;
    }
    match path.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

async fn read(settings: &WebSettings, path: &str) -> Option<Bytes> {
    let Some(directory) = &settings.directory else {
        return settings.files.iter().find(|file| file.path == path).map(|file| file.content.into());
    };
    let path = directory.join(path);
    let content = on_other_thread(None, move || std::fs::read(path)).await?;
    content
        .inspect_err(|error| tracing::debug!(%error, "cannot read a file of --webui_dir"))
        .ok()
        .map(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_cannot_leave_the_directory() {
        assert!(content_type("pages/task.js").is_some());
        for path in ["../a.js", "pages/../../a.js", "/etc/a.js", ".git/a.js", "node.key", "js", ""] {
            assert_eq!(content_type(path), None, "{path}");
        }
    }
}
