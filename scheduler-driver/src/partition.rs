//! Lets a test cluster cut a scheduler off from all other nodes.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use libactor::{Dialer, Node, Verdict};
use tokio::net::TcpStream;
use tokio::sync::watch;

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The connections of a driver's own node.
#[derive(Debug, Default)]
pub(crate) struct DriverNetwork {
    is_cut: watch::Sender<bool>,
}

impl DriverNetwork {
    /// Resets the connections of the node and drops what others send to it, or ends that.
    pub(crate) fn set_cut(&self, node: Option<&Node>, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
        let Some(node) = node else { return };
        let own = node.address();
        let drop_remote: libactor::Filter = Arc::new(move |delivery| {
            if delivery.from.is_some_and(|from| from.address() != own) {
                Verdict::Drop
            } else {
                Verdict::Pass
            }
        });
        node.set_filter(is_cut.then_some(drop_remote));
    }
}

impl Dialer for DriverNetwork {
    fn connect(&self, address: SocketAddr) -> Boxed<'_, io::Result<TcpStream>> {
        if *self.is_cut.borrow() {
            return Box::pin(async { Err(io::ErrorKind::ConnectionReset.into()) });
        }
        Box::pin(TcpStream::connect(address))
    }

    fn severed(&self, _: SocketAddr) -> Boxed<'_, ()> {
        Box::pin(async {
            // An error means that the sender was dropped, and `self` holds it.
            let _ = self.is_cut.subscribe().wait_for(|is_cut| *is_cut).await;
        })
    }
}
