//! The checks of the volumes that a task of a native driver borrows.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use integration::cluster::{Cluster, ClusterConfig};
use protocol::volumes::BorrowedVolume;
use protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskState, TaskStatus};
use scheduler_driver::{Scheduler, SchedulerDriver};

/// Launches one task that borrows a volume, and forwards its status updates to the test.
struct Borrower {
    volume: Option<BorrowedVolume>,
    updates: SyncSender<TaskStatus>,
}

impl Scheduler for Borrower {
    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        let Some((offer, volume)) = offers.into_iter().next().zip(self.volume.take()) else { return };
        let resources = "cpus:0.1;mem:32".parse().unwrap();
        let mut task = TaskInfo::command("thief", offer.agent_id, resources, CommandInfo::shell("true"));
        task.needs.borrowed_volumes.push(volume);
        driver.launch_tasks([offer.id], vec![task]);
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        self.updates.send(status.clone()).ok();
    }
}

#[test]
fn task_borrows_only_existing_volumes_of_its_own_role() {
    for (role, reason) in [("db", "a volume of another role"), ("web", "the agent does not have it")] {
        let cluster = Cluster::start(ClusterConfig::default()).unwrap();
        let volume = Some(BorrowedVolume {
            role: role.into(),
            id: "../db/rows".to_owned(),
            container_path: "data".to_owned(),
            read_only: false,
            is_guest: false,
        });
        let (updates, received) = sync_channel(100);
        let framework = FrameworkInfo { roles: ["web".into()].into(), ..FrameworkInfo::new("test") };
        let driver =
            SchedulerDriver::new(Borrower { volume, updates }, framework, &cluster.masters()).unwrap();
        driver.start();
        let status = received.recv_timeout(Duration::from_secs(60)).unwrap();
        assert_eq!(status.state, TaskState::Error);
        assert!(status.message.as_ref().unwrap().contains(reason), "{status:?}");
        driver.abort();
    }
}
