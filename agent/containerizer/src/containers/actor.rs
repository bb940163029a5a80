//! The containerizer's actor. It starts one task for each container, and passes requests to that task.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ContainerId;

use super::control::Control;
use super::message::ContainerMessage;
use super::recover::recover;
use super::shared::ContainerParts;
use super::supervise;
use crate::host::actor::{Service, respond};
use crate::plan::ContainerSpec;

/// The state of the containerizer's actor.
pub(super) struct ContainerActor {
    parts: Arc<ContainerParts>,
    /// Containers that are starting or running.
    containers: BTreeMap<ContainerId, Arc<Control>>,
}

impl ContainerActor {
    pub(super) fn new(parts: Arc<ContainerParts>) -> Self {
        Self { parts, containers: BTreeMap::new() }
    }

    fn launch(&mut self, spec: ContainerSpec, control: Arc<Control>) {
        self.containers.insert(spec.container_id.clone(), control.clone());
        libactor::task::spawn(supervise::launch(self.parts.clone(), spec, control));
    }
}

impl Service for ContainerActor {
    type Message = ContainerMessage;

    /// Ignores requests to a container that has ended, because its end is reported in any case.
    fn handle(&mut self, message: ContainerMessage) {
        match message {
            ContainerMessage::Recover { containers, rebooted } => {
                libactor::task::spawn(recover(self.parts.clone(), containers, rebooted));
            }
            ContainerMessage::Launch(spec) => {
                self.parts.family.add_executor(&spec, self.parts.config.work_dir.join(&spec.sandbox));
                self.launch(*spec, Arc::default());
            }
            ContainerMessage::LaunchForClient { spec, control } => self.launch(*spec, control),
            ContainerMessage::Update { container_id, resources } => {
                if let Some(control) = self.containers.get(&container_id) {
                    if !super::supervise::are_only_volumes(&resources) {
                        self.parts.family.set_resources(&container_id, &resources);
                    }
                    control.update(resources);
                }
            }
            ContainerMessage::Destroy(container_id) => {
                if let Some(control) = self.containers.get(&container_id) {
                    control.kill();
                }
            }
            ContainerMessage::Terminate(container_id) => {
                if let Some(control) = self.containers.get(&container_id) {
                    control.terminate();
                }
            }
            ContainerMessage::Limit { container_id, limitation } => {
                if let Some(control) = self.containers.get(&container_id) {
                    control.kill_for(limitation);
                }
            }
            ContainerMessage::Adopt { container_id, control } => {
                self.containers.insert(container_id, control);
            }
            ContainerMessage::Removed(container_id) => {
                self.containers.remove(&container_id);
            }
            ContainerMessage::IsSupervised { container_id, responder } => {
                respond(responder, self.containers.contains_key(&container_id));
            }
        }
    }
}
