//! The report of an agent that returns.

use libactor::Pid;
use protocol::messages::OperationResult;
use protocol::version::NodeVersion;
use protocol::{AgentInfo, ExecutorInfo, FrameworkId, FrameworkInfo, Task};

use registry::AgentNode;

/// The message with which an agent returns. Describes everything that runs there.
#[derive(Clone, Debug)]
pub(super) struct Reregistration {
    pub(super) pid: Pid,
    pub(super) node: Option<AgentNode>,
    pub(super) info: AgentInfo,
    pub(super) version: NodeVersion,
    pub(super) executors: Vec<(FrameworkId, ExecutorInfo)>,
    pub(super) tasks: Vec<Task>,
    pub(super) frameworks: Vec<FrameworkInfo>,
    pub(super) operations: Vec<OperationResult>,
    pub(super) stamp: Option<protocol::recovery::StateStamp>,
}
