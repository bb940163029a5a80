//! Replaces the side of the authority in builds without the feature `authority`.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::Time;
use crate::security::{NodeCertificate, RemoteClient, SecurityError};

/// No node of such a build serves requests.
pub(crate) enum Office {}

impl Office {
    pub(crate) async fn serve(
        &self,
        _: impl AsyncRead + AsyncWrite + Unpin,
        _: RemoteClient,
        _: Option<CertificateDer<'_>>,
        _: Option<&NodeCertificate>,
        _: Time,
    ) -> Result<(), SecurityError> {
        match *self {}
    }
}
