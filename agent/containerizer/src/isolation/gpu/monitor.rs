//! Monitors the GPUs on a thread of its own, by the driver's events if it supports them, and by polling.

use std::io;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use libactor::{Clock, Time};
use protocol::gpus::GpuStock;

use super::device::Device;
use super::driver::events::Event;
use super::health::{HealthChange, HealthTracker};
use super::isolator::ManagedGpus;
use super::vendor::VendorDriver;

/// Starts the thread, which stops when the returned sender is dropped.
pub(super) fn start(inner: &Arc<ManagedGpus>) -> io::Result<SyncSender<()>> {
    let (stop, stopped) = sync_channel(0);
    // Includes missing GPUs, so that the first step reports the lower number.
    let offered = inner.settings.stocks();
    let monitor = Monitor {
        offered,
        gpus: gpus(inner),
        health: HealthTracker::default(),
        poll_interval: inner.settings.poll_interval,
        next_poll: Time::default(),
        clock: Clock::real(),
        inner: Arc::downgrade(inner),
        driver: inner.settings.driver.clone(),
        stopped,
        resubscribe: false,
    };
    thread::Builder::new().name("gpu-monitor".into()).spawn(move || monitor.run())?;
    Ok(stop)
}

/// Returns the UUIDs of all GPUs that have a device in the pool.
fn gpus(inner: &ManagedGpus) -> Vec<String> {
    let mut gpus: Vec<String> =
        inner.pool().all().iter().map(|device| device.gpu_uuid().to_owned()).collect();
    gpus.sort_unstable();
    gpus.dedup();
    gpus
}

struct Monitor {
    inner: Weak<ManagedGpus>,
    /// Absent if only a previous agent process had GPUs.
    driver: Option<VendorDriver>,
    stopped: Receiver<()>,
    gpus: Vec<String>,
    health: HealthTracker,
    poll_interval: Duration,
    clock: Clock,
    next_poll: Time,
    /// The GPUs that the agent has last reported.
    offered: Vec<GpuStock>,
    /// Whether to subscribe to events again, which the driver requires after a GPU was reset or its MIG
    /// instances changed.
    resubscribe: bool,
}

impl Monitor {
    fn run(mut self) {
        // Polls once before the first event, so that the counters have a base.
        if self.step(None).is_break() {
            return;
        }
        let mut logged = false;
        loop {
            let driver = match self.driver.clone() {
                Some(VendorDriver::Nvidia(driver)) => driver,
                Some(VendorDriver::Amd(_)) => return self.poll_until_stopped(),
                None => return,
            };
            let gpus = self.gpus.clone();
            let monitor = std::cell::RefCell::new(&mut self);
            let watched = driver.watch(
                &gpus,
                || monitor.borrow().until_next_poll(),
                |event| {
                    let mut monitor = monitor.borrow_mut();
                    monitor.step(event)?;
                    if std::mem::take(&mut monitor.resubscribe) {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                },
            );
            if let Err(error) = &watched
                && !std::mem::replace(&mut logged, true)
            {
                tracing::info!(
                    "the driver does not report GPU events ({error}); polling every {:?}",
                    self.poll_interval
                );
            }
            // After a success it must subscribe again at once.
            let pause = if watched.is_ok() { Duration::ZERO } else { self.until_next_poll() };
            match self.stopped.recv_timeout(pause) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) | Err(RecvTimeoutError::Disconnected) => return,
            }
            if self.step(None).is_break() {
                return;
            }
        }
    }

    fn poll_until_stopped(mut self) {
        while self.stopped.recv_timeout(self.until_next_poll()) == Err(RecvTimeoutError::Timeout) {
            if self.step(None).is_break() {
                return;
            }
        }
    }

    fn until_next_poll(&self) -> Duration {
        self.next_poll.since(self.clock.now())
    }

    /// Handles an event, polls the GPUs if it is time to, and reports changes of the offered GPUs.
    fn step(&mut self, event: Option<Event>) -> ControlFlow<()> {
        let Some(inner) = self.inner.upgrade() else { return ControlFlow::Break(()) };
        if self.stopped.try_recv() == Err(TryRecvError::Disconnected) {
            return ControlFlow::Break(());
        }
        if let Some(event) = event {
            tracing::debug!(?event, "GPU event");
            let change = self.health.event(event);
            self.apply(&inner, change);
        }
        if self.until_next_poll().is_zero() {
            self.poll(&inner);
            self.next_poll = self.clock.now() + self.poll_interval;
        }
        let stocks = inner.pool().stocks();
        if stocks != self.offered {
            let healthy = stocks.iter().map(|stock| stock.healthy as usize).sum();
            self.offered.clone_from(&stocks);
            inner.report_total(inner.settings.total_with(healthy), stocks);
        }
        ControlFlow::Continue(())
    }

    fn poll(&mut self, inner: &ManagedGpus) {
        let Some(driver) = &self.driver else { return };
        match driver.health(self.gpus.clone()) {
            Ok(all) => {
                for (gpu, status) in self.gpus.clone().into_iter().zip(all) {
                    if let Some(change) = self.health.status(&gpu, status) {
                        self.apply(inner, change);
                    }
                }
            }
            Err(error) => tracing::warn!("cannot read the health of the GPUs: {error}"),
        }
    }

    fn apply(&mut self, inner: &ManagedGpus, change: HealthChange) {
        match change {
            HealthChange::ApplicationError { gpu, error } => {
                let gpu = gpu.unwrap_or_default();
                tracing::info!(gpu, "an application on a GPU has failed; the GPU is healthy: {error}");
            }
            HealthChange::Unhealthy { gpu, gpu_instance, problem } => {
                let is_instance =
                    |device: &Device| device.mig.as_ref().map(|mig| mig.gpu_instance) == gpu_instance;
                let all = inner.pool().all().to_vec();
                let of_gpu =
                    all.iter().filter(|device| gpu.as_ref().is_none_or(|gpu| device.gpu_uuid() == gpu));
                for device in of_gpu.filter(|device| gpu_instance.is_none() || is_instance(device)) {
                    mark_unhealthy(inner, device, &problem);
                }
            }
            HealthChange::Healthy { gpu } => {
                self.resubscribe = true;
                // Only devices that still exist: the GPU may have other MIG instances now.
                let inventory =
                    self.driver.as_ref().and_then(|driver| driver.inventory().ok()).unwrap_or_default();
                let devices = inventory.devices(|device| device.gpu_uuid() == gpu).all;
                let mut pool = inner.pool();
                for device in devices {
                    if pool.mark_healthy(&device.uuid) {
                        tracing::info!("{device} is healthy again");
                    }
                }
            }
            HealthChange::InstancesChanged => self.refresh_devices(inner),
        }
    }

    /// Lists the devices again after a change of MIG instances.
    fn refresh_devices(&mut self, inner: &ManagedGpus) {
        let Some(driver) = &self.driver else { return };
        let inventory = match driver.inventory() {
            Ok(inventory) => inventory,
            Err(error) => {
                tracing::warn!("MIG instances changed, but cannot be listed: {error}");
                return;
            }
        };
        let devices = inventory.devices(|device| inner.settings.filter.matches(device));
        let names: Vec<String> = devices.all.iter().map(ToString::to_string).collect();
        tracing::warn!("MIG instances changed; available devices: {}", names.join(", "));
        let removed = inner.pool().replace(devices);
        for (device, owners) in removed {
            for container_id in owners {
                let message = format!("{device} no longer exists: the MIG instances of its GPU have changed");
                inner.kill(container_id, message);
            }
        }
        self.gpus = gpus(inner);
        self.resubscribe = true;
    }
}

fn mark_unhealthy(inner: &ManagedGpus, device: &Device, problem: &str) {
    let mut pool = inner.pool();
    if pool.problem(&device.uuid).is_some() {
        return;
    }
    let owners = pool.mark_unhealthy(&device.uuid, problem);
    drop(pool);
    tracing::error!(?owners, "{device} is unhealthy and no longer offered: {problem}");
    for container_id in owners {
        inner.kill(container_id, format!("{device}, which the container owns, is unhealthy: {problem}"));
    }
}
