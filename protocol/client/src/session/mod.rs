//! Connections to the standard streams of containers.
//!
//! Input and output have a thread and a connection each, so that neither waits for the other.

mod input;
mod streams;
mod tunnel;

use std::io::{self, Read};

use api::{ApiError, ErrorCode};
use protocol::CommandInfo;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::v1::agent::process_io::Data;
use protocol::wire::v1::agent::{Call, ProcessIo};
use protocol::wire::{self, Format, convert, recordio, v1};

pub use self::input::InputSender;
pub use self::streams::{RemoteOutput, RemoteStreams};
pub use self::tunnel::Tunnel;
use crate::{ClientError, ContainerEndpoint};

/// Size of a read, in bytes.
pub const CHUNK_BYTES: usize = 32 << 10;
/// Maximum size of a record from an agent, in bytes. Not in Mesos.
const MAX_RECORD_BYTES: usize = 4 << 20;

/// The side of a transfer that has failed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// A file, a socket or a thread of this process.
    #[error(transparent)]
    Local(#[from] io::Error),
    /// The cluster, or the connection to it.
    #[error(transparent)]
    Remote(#[from] ClientError),
}

/// A container, and the way to its streams.
#[derive(Clone, Debug)]
pub struct RemoteConsole {
    /// The API of the container's agent.
    pub endpoint: ContainerEndpoint,
    /// The container of a task or of a session.
    pub container_id: v1::ContainerId,
    /// Whether the standard input is passed on.
    pub has_input: bool,
    /// Whether the container runs in a terminal.
    pub has_terminal: bool,
    /// Whether the container belongs to this client. Others get neither its signals nor the end of its input.
    pub is_session: bool,
}

/// A connection to the output of a container.
pub struct OpenConsole {
    /// The container whose output this is.
    pub console: RemoteConsole,
    /// The records that [`copy_output`] decodes.
    pub output: Box<dyn Read + Send>,
}

/// Returns a call without fields.
pub fn call_of(kind: Type) -> Call {
    Call { r#type: Some(kind.into()), ..Default::default() }
}

impl ContainerEndpoint {
    /// Starts a command in a container. The command ends with the connection.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn launch(
        &self,
        parent: v1::ContainerId,
        command: &CommandInfo,
        tty_info: Option<v1::TtyInfo>,
    ) -> Result<OpenConsole, ClientError> {
        let value = format!("exec-{}", crate::jobs::new_token());
        let container_id = v1::ContainerId { value, parent: Some(Box::new(parent)) };
        let has_terminal = tty_info.is_some();
        let session = call::LaunchNestedContainerSession {
            container_id: container_id.clone(),
            command: Some(convert::command_to_wire(command)),
            container: has_terminal.then(|| v1::ContainerInfo {
                r#type: v1::container_info::Type::Mesos.into(),
                tty_info,
                ..Default::default()
            }),
        };
        let launch = Call {
            launch_nested_container_session: Some(session),
            ..call_of(Type::LaunchNestedContainerSession)
        };
        let output = Box::new(self.call(&launch)?);
        let console = RemoteConsole {
            endpoint: self.clone(),
            container_id,
            has_input: true,
            has_terminal,
            is_session: true,
        };
        Ok(OpenConsole { console, output })
    }
}

impl RemoteConsole {
    /// Sends a signal, by its number on Linux, unless the container has ended.
    ///
    /// # Errors
    /// As for [`ContainerEndpoint::call`].
    pub fn signal(&self, number: i32) -> Result<(), ClientError> {
        let kill_container =
            Some(call::KillContainer { container_id: self.container_id.clone(), signal: Some(number) });
        crate::if_found(self.endpoint.call(&Call { kill_container, ..call_of(Type::KillContainer) }))
            .map(drop)
    }
}

/// Runs blocking work on a thread that does not delay the exit of the process.
fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name("console".into()).spawn(work).map(drop)
}

fn lost(error: impl std::fmt::Display) -> ClientError {
    ApiError::new(ErrorCode::Unavailable, format!("lost the connection to the container: {error}")).into()
}

/// Decodes the output of a container to its end.
///
/// # Errors
/// The connection is lost, or `deliver` fails.
pub fn copy_output(
    mut output: impl Read,
    deliver: impl Fn(Data) -> io::Result<()>,
) -> Result<(), TransferError> {
    let mut decoder = recordio::Decoder::new(MAX_RECORD_BYTES);
    let mut buffer = vec![0; 2 * CHUNK_BYTES];
    loop {
        let count = match output.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result.map_err(lost)?,
        };
        for record in decoder.feed(&buffer[..count]).map_err(lost)? {
            if let Some(data) = wire::decode::<ProcessIo>(Format::Protobuf, &record).map_err(lost)?.data {
                deliver(data)?;
            }
        }
    }
}
