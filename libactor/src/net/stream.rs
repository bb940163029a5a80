//! TCP connections with and without TLS, and connections to Unix sockets.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpStream, UnixStream, unix};
#[cfg(feature = "encryption")]
use tokio_rustls::TlsStream;

use super::frame::ConnectionError;
use crate::Node;

#[cfg(feature = "encryption")]
type Tls = TlsStream<super::Transport>;

/// Connection to a node or an HTTP client.
pub(crate) enum Stream {
    Plain(TcpStream),
    Unix(UnixStream),
    #[cfg(feature = "encryption")]
    Tls(Box<Tls>),
}

/// Receiving half of a connection.
pub(crate) enum StreamReader {
    Plain(OwnedReadHalf),
    Unix(unix::OwnedReadHalf),
    #[cfg(feature = "encryption")]
    Tls(tokio::io::ReadHalf<Box<Tls>>),
}

/// Sending half of a connection.
pub(crate) enum StreamWriter {
    Plain(OwnedWriteHalf),
    Unix(unix::OwnedWriteHalf),
    #[cfg(feature = "encryption")]
    Tls(tokio::io::WriteHalf<Box<Tls>>),
}

impl Stream {
    /// Returns the address of this end. Fails for a Unix socket.
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Plain(stream) => stream.local_addr(),
            Self::Unix(_) => Err(ErrorKind::AddrNotAvailable.into()),
            #[cfg(feature = "encryption")]
            Self::Tls(stream) => stream.get_ref().0.local_addr(),
        }
    }

    /// Returns a future that ends when the peer at an address is no longer trusted, because its authority is retired.
    #[cfg_attr(not(feature = "encryption"), allow(unused_variables, reason = "only TLS has authorities"))]
    pub(super) fn distrusted(
        &self,
        node: &Node,
        address: SocketAddr,
    ) -> impl Future<Output = ConnectionError> + use<> {
        #[cfg(feature = "encryption")]
        return super::retirement::guard(node, address, self);
        #[cfg(not(feature = "encryption"))]
        std::future::pending()
    }

    pub(super) fn split(self) -> (StreamReader, StreamWriter) {
        match self {
            Self::Plain(stream) => {
                let (read, write) = stream.into_split();
                (StreamReader::Plain(read), StreamWriter::Plain(write))
            }
            Self::Unix(stream) => {
                let (read, write) = stream.into_split();
                (StreamReader::Unix(read), StreamWriter::Unix(write))
            }
            #[cfg(feature = "encryption")]
            Self::Tls(stream) => {
                let (read, write) = tokio::io::split(stream);
                (StreamReader::Tls(read), StreamWriter::Tls(write))
            }
        }
    }
}

/// Treats a TLS connection that ends without a notice like any other: the protocols in it have lengths.
fn end_of_tls(result: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
    match result {
        Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
        result => result,
    }
}

macro_rules! read {
    ($type:ty) => {
        impl AsyncRead for $type {
            fn poll_read(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
                    Self::Unix(stream) => Pin::new(stream).poll_read(cx, buffer),
                    #[cfg(feature = "encryption")]
                    Self::Tls(stream) => end_of_tls(Pin::new(stream).poll_read(cx, buffer)),
                }
            }
        }
    };
}

macro_rules! write {
    ($type:ty) => {
        impl AsyncWrite for $type {
            fn poll_write(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                match self.get_mut() {
                    Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
                    Self::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
                    #[cfg(feature = "encryption")]
                    Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
                }
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                match self.get_mut() {
                    Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
                    Self::Unix(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
                    #[cfg(feature = "encryption")]
                    Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
                }
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
                    Self::Unix(stream) => Pin::new(stream).poll_flush(cx),
                    #[cfg(feature = "encryption")]
                    Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
                }
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
                    Self::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
                    #[cfg(feature = "encryption")]
                    Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
                }
            }
        }
    };
}

read!(Stream);
read!(StreamReader);
write!(Stream);
write!(StreamWriter);
