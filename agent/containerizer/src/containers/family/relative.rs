//! A container of any kind, as clients and other containers see it.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use protocol::task::ContainerResult;
use protocol::{ContainerId, Resources};
use tokio::sync::watch;

use super::streams::Console;
use crate::containers::records::ContainerRecord;
use crate::interface::ContainerOrigin;
use crate::plan::PreparationError;

#[derive(Clone, Debug)]
pub(super) enum Stage {
    Starting,
    Running(Arc<ContainerRecord>),
    /// Accepts no further nested containers.
    Stopping,
    Ended(ContainerResult),
    NotStarted(PreparationError),
}

/// A container of any kind.
pub(crate) struct Relative {
    pub(crate) id: ContainerId,
    pub(crate) origin: ContainerOrigin,
    /// Absolute path of the sandbox.
    pub(crate) sandbox: PathBuf,
    /// Includes the resources of the containers in it.
    pub(super) resources: Mutex<Resources>,
    /// Locked while its isolators change its limits.
    pub(super) updating: Mutex<()>,
    pub(super) stage: watch::Sender<Stage>,
    /// Standard streams of a session, or the link of a pod's task, until the supervisor has them.
    pub(super) streams: Mutex<Vec<OwnedFd>>,
    pub(super) console: Console,
    /// Size of its [description](super::descriptions).
    pub(super) charged_bytes: AtomicUsize,
}

impl Relative {
    pub(super) fn new(
        id: ContainerId,
        origin: ContainerOrigin,
        sandbox: PathBuf,
        resources: Resources,
    ) -> Arc<Self> {
        let resources = Mutex::new(resources);
        let stage = watch::Sender::new(Stage::Starting);

        Arc::new(Self {
            id,
            origin,
            sandbox,
            resources,
            updating: Mutex::default(),
            stage,
            streams: Mutex::default(),
            console: Console::default(),
            charged_bytes: AtomicUsize::new(0),
        })
    }

    pub(crate) fn resources(&self) -> Resources {
        lock(&self.resources).clone()
    }

    /// Returns the record of a running container.
    pub(crate) fn record(&self) -> Option<Arc<ContainerRecord>> {
        match &*self.stage.borrow() {
            Stage::Running(record) => Some(record.clone()),
            _ => None,
        }
    }

    /// Returns the ID of the main process of a running container.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.record().map(|record| record.pid.cast_unsigned())
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(*self.stage.borrow(), Stage::Ended(_) | Stage::NotStarted(_))
    }

    async fn reach(&self, wanted: impl Fn(&Stage) -> bool) -> Stage {
        self.stage.subscribe().wait_for(wanted).await.expect("this object owns the sender").clone()
    }

    pub(super) async fn started(&self) -> Stage {
        self.reach(|stage| !matches!(stage, Stage::Starting)).await
    }

    /// Waits until nothing is left of the container. Cancel safe.
    pub(crate) async fn ended(&self) -> ContainerResult {
        match self.reach(|stage| matches!(stage, Stage::Ended(_) | Stage::NotStarted(_))).await {
            Stage::Ended(result) => result,
            Stage::NotStarted(error) => {
                ContainerResult { message: Some(error.message), ..Default::default() }
            }
            _ => ContainerResult::default(),
        }
    }
}
