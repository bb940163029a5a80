//! Protection of a node's connections: certificates, encryption, and rules about who may send what.
//!
//! A node is either open or closed. An open node trusts everyone who reaches it, as libprocess does. A closed node has a
//! certificate of its cluster's [`Authority`], and accepts messages only from nodes that have one, too:
//!
//! ```text
//!  first byte of a connection       a closed node
//!  0x16  TLS, protocol libactor     accepts messages that its policy allows for the role in the peer's certificate
//!  0x16  TLS, protocol join         issues a certificate, if it is an authority and its `Admission` agrees
//!  0x16  TLS, other protocols       serves HTTPS
//!  0x93  plain preface              responds that it requires TLS, unless the peer logs in as a process of this host
//!  a letter                         serves HTTP; the policy authenticates each request
//! ```
//!
//! Nodes without a certificate request one when they first connect to a closed node ([`NodeRole`]). They need a token or a
//! password, unless they run on the same host, as the same user or as root: the kernel reports the owner of a
//! local connection.
//!
//! [`Security::of_cluster`] is the simplest way to close a node: all nodes with the same directory trust one another.
//!
//! The feature `tls` enables all of this, and the README lists its parts. Without any of them, every node is open.
//!
//! | module | contents |
//! |---|---|
//! | [`Authority`], [`NodeCertificate`] | certificates, and the identity in them |
//! | [`Policy`], [`RemoteClient`] | rules of the program |
//! | [`join`] | requests for certificates |
//! | `ancestry`, `signer` | authorities that replace others, or that a site has created |
//! | `tls` | configuration and handshakes of TLS |
//! | `local` | owners of local connections |
//! | `addresses` | addresses of connected nodes |
//! | `files`, `private_file` | certificates and keys in files |

mod addresses;
#[cfg(feature = "encryption")]
mod ancestry;
#[cfg(feature = "authority")]
mod authority;
#[cfg(feature = "encryption")]
mod certificate;
mod certified;
#[cfg(feature = "authority")]
mod cluster;
#[cfg(feature = "encryption")]
mod conventions;
#[cfg(feature = "encryption")]
mod credentials;
#[cfg(feature = "encryption")]
mod files;
#[cfg(feature = "encryption")]
pub mod join;
pub(crate) mod local;
mod policy;
mod private_file;
#[cfg(feature = "authority")]
mod signer;
mod state;
#[cfg(feature = "encryption")]
pub(crate) mod tls;

pub(crate) use addresses::HeldAddress;
#[cfg(feature = "authority")]
pub use authority::{Authority, read_authority, write_authority};
#[cfg(feature = "encryption")]
pub use certificate::NodeCertificate;
#[cfg(feature = "encryption")]
pub(crate) use certificate::names_address;
pub use certified::CertifiedIdentity;
#[cfg(feature = "encryption")]
pub use credentials::NodeRole;
#[cfg(feature = "encryption")]
pub use files::{INVITATION_FILE, PemSections, read_certificate, read_pem, write_certificate};
pub use local::{is_trusted_peer, user_of_listener};

pub use crate::net::host::{is_local, is_remote};
pub(crate) use policy::Forbidden;
#[cfg(feature = "http")]
pub use policy::{Exchange, HttpHead, RequestLimit};
pub use policy::{GuestSockets, Policy, RemoteClient};
pub use private_file::{open_private, write_private};
#[cfg(feature = "authority")]
pub use signer::expiry_of;
pub use state::{Revocations, Security};
#[cfg(feature = "encryption")]
pub use tls::HttpsCertificate;

/// Error of certificates and their use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    /// A certificate or key is not valid.
    #[error("invalid certificate or key: {0}")]
    Invalid(String),
    /// A file cannot be read or written.
    #[error("{path}: {problem}")]
    File {
        /// Path of the file.
        path: String,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// The authority has rejected a request for a certificate.
    #[error("{0}")]
    Rejected(String),
    /// The other side does not follow the protocol, cannot decide yet, or the connection was lost. Another attempt may
    /// succeed.
    #[error("{0}")]
    Connection(String),
}
