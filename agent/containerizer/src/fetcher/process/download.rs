//! Downloads by HTTP, which continue after passing errors.

use std::io::{self, ErrorKind, Read};

use http::{HeaderValue, StatusCode};
use net_client::blocking::Timeouts;
use net_client::services::{ServiceClient, ServiceOptions};
use ring::digest;

use super::{BUFFER_BYTES, ProcessError, count_progress};
use crate::downloads::min_rate::MinRate;
use crate::downloads::retry::{Retries, Trouble};
use crate::fetcher::job::Limits;
use crate::fetcher::s3::S3Object;

/// Size of the start of an error document of S3 that is searched for its code, in bytes.
const MAX_ERROR_BYTES: u64 = 1024;

/// Sends the request, which is signed if the URL is that of an `object`. Returns a reader of the response body.
pub(super) fn open(
    url: &str,
    object: Option<S3Object>,
    limits: Limits,
) -> Result<Box<dyn Read>, ProcessError> {
    let mut download = Download {
        client: ServiceOptions::new(Timeouts::Stall(limits.stall_timeout)).client(),
        url: url.to_owned(),
        object,
        body: Box::new(io::empty()),
        version: None,
        delivered_bytes: 0,
        delivered_sum: digest::Context::new(&digest::SHA256),
        retries: Retries::new(limits.retry_time),
    };
    let connected = download.request().or_else(|error| download.recover(error));
    connected.map_err(ProcessError::Http)?;
    Ok(Box::new(download))
}

/// The content of a URL, read over as many connections as it takes.
struct Download {
    client: ServiceClient,
    url: String,
    object: Option<S3Object>,
    body: Box<dyn Read>,
    /// The strong `ETag` of the content. Without one, a later part could belong to another version of the file.
    version: Option<HeaderValue>,
    delivered_bytes: u64,
    delivered_sum: digest::Context,
    retries: Retries,
}

impl Download {
    /// Repeats the request until it succeeds, or the error is final.
    fn recover(&mut self, mut error: io::Error) -> io::Result<()> {
        self.body = Box::new(io::empty());
        self.retries.advance_to(self.delivered_bytes);
        loop {
            self.retries.wait(error, |_| {
                count_progress();
                Ok(())
            })?;
            match self.request() {
                Ok(()) => return Ok(()),
                Err(next) => error = next,
            }
        }
    }

    /// Requests the content that has not been delivered yet.
    fn request(&mut self) -> io::Result<()> {
        let mut request = http::Request::get(&self.url);
        if let Some(object) = &self.object {
            for (name, value) in &object.sign()? {
                request = request.header(name, value);
            }
        }
        let version = self.version.as_ref().filter(|_| self.delivered_bytes > 0);
        if let Some(version) = version {
            request = request
                .header("range", format!("bytes={}-", self.delivered_bytes))
                .header("if-range", version);
        }
        let request = request.body(()).map_err(io::Error::other)?;
        // A redirect would send the session token of S3 to another server.
        let response =
            if self.object.is_some() { self.client.send(request) } else { self.client.fetch(request) };
        let response = response.map_err(ureq::Error::into_io)?;
        let status = response.status();
        let headers = response.headers();
        if !status.is_success() {
            return Err(self.failure(response));
        }
        let is_part = status == StatusCode::PARTIAL_CONTENT;
        let etag = headers.get("etag").filter(|etag| !etag.as_bytes().starts_with(b"W/")).cloned();
        let start = format!("bytes {}-", self.delivered_bytes);
        let is_rest =
            headers.get("content-range").is_some_and(|range| range.as_bytes().starts_with(start.as_bytes()));
        if is_part && !(is_rest && etag.as_ref() == version) {
            // The next attempt requests the whole file.
            self.version = None;
            return Err(Trouble::Interrupted.error("the server has sent another part than the requested one"));
        }
        let expected = response.body().content_length();
        let mut body =
            CompleteBody { body: MinRate::new(response.into_body().into_reader()), expected, read: 0 };
        if !is_part {
            self.skip_delivered(&mut body)?;
            self.version = etag;
        }
        self.body = Box::new(body);
        Ok(())
    }

    /// Returns the error for a response that reports a failure.
    fn failure(&self, response: http::Response<ureq::Body>) -> io::Error {
        let proxy = self.client.answering_proxy(&response);
        let (head, body) = response.into_parts();
        let mut message = format!("http status: {}", head.status.as_u16());
        message.extend(proxy.map(|proxy| format!(", from the server or from the proxy at {proxy}")));
        if let Some(object) = &self.object {
            // Without the body, the status alone describes the failure.
            let body = io::read_to_string(body.into_reader().take(MAX_ERROR_BYTES)).unwrap_or_default();
            message += &object.explain(&head.headers, &body);
        }
        match Trouble::of_response(head.status, &head.headers) {
            Some(trouble) => trouble.error(message),
            None => io::Error::other(message),
        }
    }

    /// Reads the start of a whole response, and checks that it equals the content that has been delivered.
    fn skip_delivered(&self, body: impl Read) -> io::Result<()> {
        let mut start = body.take(self.delivered_bytes);
        let mut sum = digest::Context::new(&digest::SHA256);
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match start.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => sum.update(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
            count_progress();
        }
        if sum.finish().as_ref() != self.delivered_sum.clone().finish().as_ref() {
            return Err(io::Error::other("the file has changed on the server during the download"));
        }
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.body.read(into) {
                Ok(count) => {
                    self.delivered_bytes += count as u64;
                    self.delivered_sum.update(&into[..count]);
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => self.recover(error)?,
            }
        }
    }
}

/// Reader that reports an incomplete body as an error, however the connection was closed.
struct CompleteBody<R> {
    body: R,
    expected: Option<u64>,
    read: u64,
}

impl<R: Read> Read for CompleteBody<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.body.read(into)?;
        self.read += count as u64;
        match self.expected {
            Some(expected) if count == 0 && !into.is_empty() && self.read < expected => {
                let message = format!("received {} of {expected} bytes", self.read);
                Err(io::Error::new(io::ErrorKind::UnexpectedEof, message))
            }
            _ => Ok(count),
        }
    }
}
