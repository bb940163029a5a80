//! The streams of a container for asynchronous code, which may use many containers at once.

use std::io;

use protocol::wire::v1::agent::process_io::Data;
use tokio::sync::mpsc;

use super::{InputSender, OpenConsole, RemoteConsole, TransferError, copy_output, spawn};
use crate::ClientError;

const SIGKILL: i32 = 9;

/// The output of a container. Dropping it before its end kills the container, if that is a session.
pub struct RemoteOutput {
    /// The container whose output this is.
    pub console: RemoteConsole,
    chunks: mpsc::Receiver<Result<Data, ClientError>>,
    input_failures: mpsc::Receiver<ClientError>,
}

/// Both directions of a connection to a container.
pub struct RemoteStreams {
    /// The direction to the container.
    pub input: InputSender,
    /// The direction from the container.
    pub output: RemoteOutput,
}

impl OpenConsole {
    /// Starts the threads that send the input, and that decode the response with the output.
    pub fn into_streams(self) -> io::Result<RemoteStreams> {
        let Self { console, output } = self;
        let (ends, input_failures) = mpsc::channel(1);
        let (sender, chunks) = mpsc::channel(1);
        spawn(move || {
            let deliver = |data| sender.blocking_send(Ok(data)).map_err(|_| io::ErrorKind::BrokenPipe.into());
            if let Err(TransferError::Remote(error)) = copy_output(output, deliver) {
                // This fails only if nobody reads the output any more.
                drop(sender.blocking_send(Err(error)));
            }
        })?;
        let input = InputSender::start(&console, move |error| drop(ends.try_send(error)))?;
        Ok(RemoteStreams { input, output: RemoteOutput { console, chunks, input_failures } })
    }
}

impl RemoteOutput {
    /// Returns the next piece of the output, or `None` at its end. Cancel safe.
    ///
    /// # Errors
    /// The connection for the output or for the input has failed.
    pub async fn next(&mut self) -> Result<Option<Data>, ClientError> {
        tokio::select! {
            biased;
            chunk = self.chunks.recv() => chunk.transpose(),
            Some(error) = self.input_failures.recv() => Err(error),
        }
    }
}

impl Drop for RemoteOutput {
    fn drop(&mut self) {
        if self.console.is_session && !self.chunks.is_closed() {
            let console = self.console.clone();
            // If this fails, the reading thread closes its connection at the next heartbeat, which ends the session too.
            let _ = spawn(move || console.signal(SIGKILL));
        }
    }
}
