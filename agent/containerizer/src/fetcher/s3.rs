//! Objects in S3-compatible storage. They are HTTP downloads whose requests `object_store` signs.
//!
//! Only the task's variables provide credentials. The agent's environment and the role of its host are never used.

use std::io;

use http::HeaderMap;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;
use serde::{Deserialize, Serialize};
use url::Url;

use super::variables::TaskVariables;
use crate::downloads::http::escape;
use crate::host::files::is_plain_name;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
const CREDENTIALS: [&str; 3] = [KEY_ID, SECRET_KEY, TOKEN];
const DEFAULT_REGION: &str = "us-east-1";

/// An object with the credentials that read it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct S3Object {
    /// URL with the scheme `http` or `https`.
    pub(super) url: String,
    region: String,
    /// Empty for a public object.
    credentials: TaskVariables,
}

/// Reason why no request for an object can be made.
#[derive(Debug, thiserror::Error)]
pub(super) enum S3Error {
    #[error("expected s3://BUCKET/KEY, without credentials, '.' or '..'")]
    Location,
    #[error("AWS_ENDPOINT_URL must be an http or https URL without credentials or a query")]
    Endpoint,
    #[error("{0} contains invalid characters")]
    Malformed(&'static str),
    #[error("set both {KEY_ID} and {SECRET_KEY}, or neither for a public object")]
    IncompleteCredentials,
}

impl S3Object {
    /// Parses `BUCKET/KEY`. Rejects all values that a request cannot contain, because they make `object_store` panic.
    pub(super) fn parse(location: &str, variables: &TaskVariables) -> Result<Self, S3Error> {
        let (bucket, key) = location.split_once('/').ok_or(S3Error::Location)?;
        if !is_plain_name(bucket) || key.is_empty() || key.split('/').any(|part| matches!(part, "." | "..")) {
            return Err(S3Error::Location);
        }
        let region = variables.value("AWS_REGION").or(variables.value("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or(DEFAULT_REGION);
        if !is_plain_name(region) {
            return Err(S3Error::Malformed("AWS_REGION"));
        }
        for name in CREDENTIALS {
            if variables.value(name).is_some_and(|value| value.contains(char::is_control)) {
                return Err(S3Error::Malformed(name));
            }
        }
        if variables.value(KEY_ID).is_some() != variables.value(SECRET_KEY).is_some() {
            return Err(S3Error::IncompleteCredentials);
        }
        // The signature requires that a tilde is not escaped.
        let key = Vec::from_iter(key.split('/').map(escape)).join("/").replace("%7E", "~");
        Ok(Self {
            url: format!("{}/{bucket}/{key}", endpoint(variables, region)?.as_str().trim_end_matches('/')),
            region: region.to_owned(),
            credentials: variables.select(|name| CREDENTIALS.contains(&name)),
        })
    }

    /// Returns the headers that authorize a request for the next few minutes.
    pub(super) fn sign(&self) -> io::Result<HeaderMap> {
        let value = |name| self.credentials.value(name).map(str::to_owned);
        let Some((key_id, secret_key)) = value(KEY_ID).zip(value(SECRET_KEY)) else {
            return Ok(HeaderMap::new());
        };
        let credential = AwsCredential { key_id, secret_key, token: value(TOKEN) };
        let mut request =
            http::Request::get(&self.url).body(HttpRequestBody::empty()).map_err(io::Error::other)?;
        let authorizer = AwsAuthorizer::new(&credential, "s3", &self.region);
        authorizer.try_authorize(&mut request, None).map_err(io::Error::other)?;
        Ok(request.headers().clone())
    }

    /// Returns the end of the message for a failed request: the server's error code, and advice.
    pub(super) fn explain(&self, headers: &HeaderMap, body: &str) -> String {
        let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<')).map(|(code, _)| code);
        let mut text = code.map(|code| format!(" ({code:.100})")).unwrap_or_default();
        let region = headers.get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
        if let Some(region) = region.filter(|region| *region != self.region) {
            text += &format!("; set AWS_REGION to {region:.100}");
        } else if code == Some("AccessDenied") && self.credentials.value(KEY_ID).is_none() {
            text += &format!("; give the task {KEY_ID} and {SECRET_KEY} as secrets");
        }
        text
    }
}

fn endpoint(variables: &TaskVariables, region: &str) -> Result<Url, S3Error> {
    let of_amazon = format!("https://s3.{region}.amazonaws.com");
    let given = variables.value("AWS_ENDPOINT_URL_S3").or(variables.value("AWS_ENDPOINT_URL"));
    let is_valid =
        |url: &Url| matches!(url.scheme(), "http" | "https") && !url.as_str().contains(['@', '?', '#']);
    Url::parse(given.unwrap_or(&of_amazon)).ok().filter(is_valid).ok_or(S3Error::Endpoint)
}
