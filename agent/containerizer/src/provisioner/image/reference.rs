//! Names of images, as Docker reads them: `[REGISTRY/]REPOSITORY[:TAG][@DIGEST]`.

use std::fmt;

use super::digest::{Digest, InvalidDigest};

/// Names of the default registry. Source: Docker.
pub(crate) const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];
/// Maximum length of a name, in bytes.
const MAX_NAME_BYTES: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageName {
    /// Host and port. Absent for the default registry.
    pub(crate) registry: Option<String>,
    /// Without the prefix `library/` of official images.
    pub(super) repository: String,
    pub(super) tag: String,
    pub(super) digest: Option<Digest>,
}

/// Reason why a text is not the name of an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ImageNameError {
    #[error(
        "its name is invalid; expected [REGISTRY/]REPOSITORY[:TAG][@DIGEST], with the repository in lower case"
    )]
    Syntax,
    #[error(transparent)]
    Digest(#[from] InvalidDigest),
}

impl ImageName {
    pub(crate) fn parse(name: &str) -> Result<Self, ImageNameError> {
        let (rest, digest) = match name.split_once('@') {
            Some((rest, digest)) => (rest, Some(Digest::try_from(digest.to_owned())?)),
            None => (name, None),
        };
        let (registry, rest) = match rest.split_once('/') {
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => (Some(host), rest),
            _ => (None, rest),
        };
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        let is_word = |text: &str, others: &[u8]| {
            !text.is_empty()
                && !text.starts_with(['.', '-'])
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte))
        };
        if name.len() > MAX_NAME_BYTES
            || repository.bytes().any(|byte| byte.is_ascii_uppercase())
            || !repository.split('/').chain([tag]).all(|part| is_word(part, b"._-"))
            || registry.is_some_and(|host| !is_word(host, b".-:[]"))
        {
            return Err(ImageNameError::Syntax);
        }
        let registry = registry.filter(|host| !DOCKER_HUB.contains(host)).map(str::to_owned);
        let official =
            repository.strip_prefix("library/").filter(|rest| registry.is_none() && !rest.contains('/'));
        Ok(Self {
            registry,
            repository: official.unwrap_or(repository).to_owned(),
            tag: tag.to_owned(),
            digest,
        })
    }

    /// Returns the digest of another name, if that is a build of the same repository.
    pub(crate) fn digest_in(&self, other: &str) -> Option<Digest> {
        let other = Self::parse(other).ok()?;
        other.digest.filter(|_| other.registry == self.registry && other.repository == self.repository)
    }

    /// Returns the digest, or else the tag.
    pub(crate) fn version(&self) -> String {
        self.digest.as_ref().map_or_else(|| self.tag.clone(), Digest::to_string)
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(registry) = &self.registry {
            write!(f, "{registry}/")?;
        }
        write!(f, "{}{}{}", self.repository, if self.digest.is_some() { '@' } else { ':' }, self.version())
    }
}

/// Returns whether a name is the URL of an archive.
pub(super) fn is_url(name: &str) -> bool {
    name.starts_with("http://") || name.starts_with("https://")
}

/// Returns the same text for all spellings of a name.
pub(super) fn normalize(name: &str) -> Result<String, ImageNameError> {
    if is_url(name) || protocol::upload::ChunkHash::in_uri(name).is_some() {
        Ok(name.to_owned())
    } else {
        Ok(ImageName::parse(name)?.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_names_are_read_as_in_docker() {
        let digest = Digest::of("");
        for (name, expected) in [
            ("python", "python:latest"),
            ("docker.io/library/python:3.12", "python:3.12"),
            ("localhost:5000/library/b", "localhost:5000/library/b:latest"),
            (&format!("ghcr.io/a/b:1@{digest}"), &format!("ghcr.io/a/b@{digest}")),
        ] {
            assert_eq!(normalize(name).unwrap(), expected);
        }
        for name in
            ["", "Python", "a/../b", "../a", "/etc/a", "a:", "a:b/../c", "a?x", "a@sha256:../x", "a b"]
        {
            assert!(normalize(name).is_err(), "{name}");
        }
    }
}
