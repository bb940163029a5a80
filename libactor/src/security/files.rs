//! Certificates and keys in files.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use pem::{EncodeConfig, LineEnding, Pem};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::ancestry::Ancestry;
use super::private_file::{write_private, write_public};
use super::{NodeCertificate, SecurityError};
use crate::login::Token;

/// File in the directory of a node with a token from its operator. When the node next meets a cluster that it does not
/// trust, it joins with this token, removes the file, and no longer trusts its previous authority.
pub const INVITATION_FILE: &str = "invitation";
/// File with the fingerprints of the authorities that a node no longer trusts.
const RETIRED_FILE: &str = "retired_authorities";
pub(super) const CERTIFICATE: &str = "CERTIFICATE";
const PRIVATE_KEY: &str = "PRIVATE KEY";
/// Files of a node.
const NODE_FILES: [&str; 2] = ["node.crt", "node.key"];
/// Names and contents of the sections of a file in PEM format.
pub type PemSections = Vec<(String, Vec<u8>)>;

/// Maximum size of a file, in bytes.
const MAX_BYTES: u64 = 1 << 20;

pub(super) fn failed(path: &Path, problem: impl ToString) -> SecurityError {
    SecurityError::File { path: path.display().to_string(), problem: problem.to_string() }
}

/// Reads the sections of a file in PEM format: their names, such as `CERTIFICATE`, and contents. `None` if there is no such
/// file.
///
/// # Errors
/// The file cannot be read, or is not in PEM format.
pub fn read_pem(path: &Path) -> Result<Option<PemSections>, SecurityError> {
    match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(path, error)),
        Ok(metadata) if metadata.len() > MAX_BYTES => return Err(failed(path, "the file is too large")),
        Ok(_) => {}
    }
    let bytes = fs::read(path).map_err(|error| failed(path, error))?;
    let sections = parse_sections(&bytes).map_err(|error| failed(path, error))?;
    if sections.is_empty() {
        return Err(failed(path, "contains no certificate or key in PEM format"));
    }
    Ok(Some(sections))
}

pub(super) fn parse_sections(text: &[u8]) -> Result<PemSections, pem::PemError> {
    let sections = pem::parse_many(text)?.into_iter();
    Ok(sections.map(|section| (section.tag().to_owned(), section.into_contents())).collect())
}

pub(super) fn private_key(sections: PemSections) -> Option<Vec<u8>> {
    let is_key = |tag: &str| tag.ends_with(PRIVATE_KEY) && !tag.starts_with("ENCRYPTED");
    sections.into_iter().find(|(tag, _)| is_key(tag)).map(|(_, key)| key)
}

pub(super) fn key_section(key: &[u8]) -> Pem {
    let tag = match PrivateKeyDer::try_from(key) {
        Ok(PrivateKeyDer::Pkcs1(_)) => "RSA PRIVATE KEY",
        Ok(PrivateKeyDer::Sec1(_)) => "EC PRIVATE KEY",
        _ => PRIVATE_KEY,
    };
    Pem::new(tag, key)
}

pub(super) fn encode(sections: &[Pem]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    sections.iter().map(|section| pem::encode_config(section, config)).collect()
}

/// Reads two files, of which the second contains a private key.
pub(super) fn read(
    directory: &Path,
    names: [&str; 2],
) -> Result<Option<(PemSections, Vec<u8>)>, SecurityError> {
    let [certificates, key] = names.map(|name| directory.join(name));
    Ok(read_pem(&certificates)?.zip(read_key(&key)?))
}

/// Reads a private key, if there is such a file.
fn read_key(path: &Path) -> Result<Option<Vec<u8>>, SecurityError> {
    let Some(sections) = read_pem(path)? else { return Ok(None) };
    private_key(sections).map(Some).ok_or_else(|| failed(path, "contains no private key"))
}

/// Reads the private key of a node, which it keeps even if its certificate is lost.
pub(super) fn read_node_key(directory: &Path) -> Result<Option<Vec<u8>>, SecurityError> {
    read_key(&directory.join(NODE_FILES[1]))
}

/// Writes two files. Each is complete or missing, even after a power failure.
pub(super) fn write(
    directory: &Path,
    names: [&str; 2],
    chain: &[Pem],
    key: &[u8],
) -> Result<(), SecurityError> {
    let [certificates_path, key_path] = names.map(|name| directory.join(name));
    // The key comes first: certificates without a key are ignored.
    let written = write_private(&key_path, encode(&[key_section(key)]).as_bytes());
    written.map_err(|error| failed(&key_path, error))?;
    let written = write_public(&certificates_path, encode(chain).as_bytes());
    written.map_err(|error| failed(&certificates_path, error))
}

/// Reads the certificate of a node from a directory, if there is one.
///
/// # Errors
/// A file cannot be read, or is not valid.
pub fn read_certificate(directory: &Path) -> Result<Option<NodeCertificate>, SecurityError> {
    let Some((chain, key)) = read(directory, NODE_FILES)? else { return Ok(None) };
    let ([certificate, authority], ancestry) = Ancestry::after(&chain).ok_or_else(|| {
        failed(&directory.join(NODE_FILES[0]), "expected two certificates; remove the file to join again")
    })?;
    Ok(Some(NodeCertificate::new(certificate, authority, key)?.with_ancestry(ancestry)))
}

/// Writes the certificate of a node to a directory, which must be private.
///
/// # Errors
/// A file cannot be written.
pub fn write_certificate(directory: &Path, node: &NodeCertificate) -> Result<(), SecurityError> {
    let own = [&node.certificate, &node.authority].map(|der| Pem::new(CERTIFICATE, der.to_vec()));
    write(directory, NODE_FILES, &[own.to_vec(), node.ancestry.to_sections()].concat(), &node.key)
}

fn read_text(path: &Path) -> Result<Option<String>, SecurityError> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|error| failed(path, error)),
    }
}

pub(super) fn read_invitation(directory: &Path) -> Result<Option<Token>, SecurityError> {
    let path = directory.join(INVITATION_FILE);
    read_text(&path)?.map(|text| text.parse::<Token>().map_err(|error| failed(&path, error))).transpose()
}

pub(super) fn remove_invitation(directory: &Path) -> Result<(), SecurityError> {
    let path = directory.join(INVITATION_FILE);
    fs::remove_file(&path).map_err(|error| failed(&path, error))
}

pub(super) fn read_retired(directory: &Path) -> Result<BTreeSet<String>, SecurityError> {
    Ok(read_text(&directory.join(RETIRED_FILE))?.unwrap_or_default().lines().map(str::to_owned).collect())
}

pub(super) fn write_retired(directory: &Path, retired: BTreeSet<String>) -> Result<(), SecurityError> {
    let path = directory.join(RETIRED_FILE);
    write_public(&path, Vec::from_iter(retired).join("\n").as_bytes()).map_err(|error| failed(&path, error))
}
