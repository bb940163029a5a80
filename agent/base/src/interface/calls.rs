//! The calls of clients on containers. The caller checks their permissions.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use protocol::task::ContainerResult;
use protocol::wire::v1::agent::process_io::data::Type as StreamName;
use protocol::{ContainerId, Resources, TeamName};
use tokio::sync::mpsc;

use super::origin::{ContainerOrigin, ContainerRequest};
use crate::host::process_tree::pause::ContainerPause;
use crate::host::terminal::TerminalSize;
use crate::plan::PreparationError;

/// A part of a container's output, or the reason why the rest is lost.
pub type OutputChunk = io::Result<(StreamName, Bytes)>;

/// The output of a container from some moment on.
pub type OutputStream = mpsc::Receiver<OutputChunk>;
/// The result of a call that may have to wait.
pub type PendingCall<'a, T> = BoxFuture<'a, Result<T, ContainerCallError>>;

/// Launches and finds containers. Does not keep the containerizer alive.
pub trait ContainerApi: Send + Sync {
    fn find(&self, id: &ContainerId) -> Result<Arc<dyn Container>, ContainerCallError>;
    /// Returns all containers, parents before their children.
    fn list(&self) -> Vec<Arc<dyn Container>>;
    /// Returns the container whose default executor is this process.
    fn default_executor(&self, pid: i32) -> Option<Arc<dyn Container>>;
    /// Launches a container, and waits until its command runs. For a session, returns its output: it ends when the
    /// receiver or this future is dropped. Other launches continue then.
    fn launch(&self, request: ContainerRequest) -> PendingCall<'_, Option<OutputStream>>;
    /// Pauses the containers of executors with all their nested containers, and blocks until their processes have stopped.
    fn pause(&self, executors: &[ContainerId]) -> io::Result<ContainerPause>;
    /// Returns `--user_namespace_first_id`, once the containers of the previous agent process are recovered.
    fn first_image_id(&self) -> Result<u32, ContainerCallError>;
    /// Returns the start of the range of IDs that the images of a team have. May block.
    fn first_image_id_of(&self, team: &TeamName) -> io::Result<u32>;
}

/// A container of any kind.
pub trait Container: Send + Sync {
    fn id(&self) -> &ContainerId;
    fn origin(&self) -> &ContainerOrigin;
    /// Returns its resources, with those of the containers in it.
    fn resources(&self) -> Resources;
    /// Returns the ID of its main process while it runs.
    fn pid(&self) -> Option<u32>;
    fn has_ended(&self) -> bool;
    /// Waits until nothing is left of the container. Cancel safe.
    fn ended(&self) -> BoxFuture<'_, ContainerResult>;
    /// Returns the path of the sandbox, for readers that reject links. Those in the path of the work directory
    /// are resolved. A link that a parent container has put into the path stays, so that it is rejected.
    ///
    /// # Errors
    /// The sandbox of the outermost container does not exist.
    fn sandbox_without_links(&self) -> io::Result<PathBuf>;
    /// Sends a signal to the process group of its command. SIGKILL, which is the default, ends all its
    /// processes, and so does any signal while it starts.
    fn signal(&self, signal: Option<i32>) -> Result<(), ContainerCallError>;
    /// Removes the result and the sandbox of a container that has ended.
    fn remove(&self) -> PendingCall<'_, ()>;
    /// Returns its output from now on, or `None` if it writes directly to the files in its sandbox.
    fn attach_output(&self) -> PendingCall<'_, Option<OutputStream>>;
    /// Returns its input, which one client at a time can have.
    fn attach_input(&self) -> PendingCall<'_, Box<dyn ContainerInput + '_>>;
}

/// Exclusive access to the input of a container. Dropping it leaves the input open for the next client.
pub trait ContainerInput: Send {
    /// Writes to the input, and waits while it is full. Empty data is the end of the input.
    fn write<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, io::Result<()>>;
    fn resize(&self, size: TerminalSize) -> io::Result<()>;
}

/// Reason why a call on a container fails.
#[derive(Debug, thiserror::Error)]
pub enum ContainerCallError {
    #[error("The agent is recovering or terminating; try again later")]
    Unavailable,
    /// Source of the message: Mesos.
    #[error("Container {0} cannot be found")]
    NotFound(ContainerId),
    #[error("Container {0} exists already")]
    Exists(ContainerId),
    #[error("{0}")]
    Invalid(String),
    /// The state of the container does not allow the call.
    #[error("{0}")]
    Conflict(&'static str),
    #[error("{0}")]
    Failed(String),
    #[error("Failed to launch container: {0}")]
    Launch(PreparationError),
}
