//! Turns HAProxy's statistics into the recent traffic of the services that scale by it.

use std::collections::{BTreeMap, VecDeque};

use api::job_file::JobId;
use api::scaling::ServiceTraffic;
use libactor::Time;

use super::limits::TRAFFIC_WINDOW;
use super::process::ProxyProcess;
use super::routing::Routing;
use super::waiting_room::WaitingRooms;

/// The requests of one service in all its backends and in all processes.
#[derive(Clone, Copy, Debug, Default)]
struct TrafficSample {
    at: Time,
    /// Number of requests since the previous sample.
    started: u64,
    open: u64,
    waiting: u32,
}

/// The recent samples of a service. The first one only marks the start of the period.
#[derive(Debug, Default)]
struct TrafficWindow(VecDeque<TrafficSample>);

impl TrafficWindow {
    /// Adds a sample, and returns the averages. They are rounded up, so that a single request counts as use.
    fn advance(&mut self, job: &JobId, sample: TrafficSample) -> Option<ServiceTraffic> {
        self.0.push_back(sample);
        while sample.at.since(self.0.get(1)?.at) >= TRAFFIC_WINDOW {
            self.0.pop_front();
        }
        let period_ms = sample.at.since(self.0[0].at).max(TRAFFIC_WINDOW).as_millis() as u64;
        let started: u64 = self.0.iter().skip(1).map(|one| one.started).sum();
        let open: u64 = self.0.iter().skip(1).map(|one| one.open).sum();
        Some(ServiceTraffic {
            job: job.clone(),
            requests_per_minute: (started * 60_000).div_ceil(period_ms).try_into().unwrap_or(u32::MAX),
            open_millis: (open * 1000).div_ceil(self.0.len() as u64 - 1).try_into().unwrap_or(u32::MAX),
            waiting: sample.waiting,
        })
    }
}

/// The windows of all measured services.
#[derive(Debug, Default)]
pub(super) struct TrafficMeter(BTreeMap<JobId, TrafficWindow>);

impl TrafficMeter {
    /// Takes a sample from the last statistics of the processes.
    pub(super) fn measure<'a>(
        &mut self,
        routing: &Routing<'_>,
        processes: impl Iterator<Item = &'a mut ProxyProcess>,
        rooms: &WaitingRooms,
        now: Time,
    ) -> Vec<ServiceTraffic> {
        let mut backends: BTreeMap<&str, TrafficSample> = BTreeMap::new();
        for process in processes {
            for row in process.rows.iter().filter(|row| row.server == "BACKEND") {
                let counted = process.counted.insert(row.proxy.clone(), row.total).unwrap_or(0);
                let sample = backends.entry(&row.proxy).or_default();
                sample.started += row.total.saturating_sub(counted);
                sample.open += row.open;
            }
        }
        let mut services: BTreeMap<&JobId, TrafficSample> = BTreeMap::new();
        for pool in routing.pools.iter().filter(|pool| pool.service.scaling.is_some()) {
            let Some(backend) = backends.get(pool.name.as_str()) else { continue };
            let sample = services.entry(&pool.service.name).or_default();
            sample.at = now;
            sample.started += backend.started;
            sample.open += backend.open;
            sample.waiting += rooms.waiting(&pool.name);
        }
        self.0.retain(|job, _| services.contains_key(job));
        services
            .into_iter()
            .filter_map(|(job, sample)| self.0.entry(job.clone()).or_default().advance(job, sample))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_counts_for_one_window() {
        let mut window = TrafficWindow::default();
        let mut at = Time::default();
        let rates = [0, 1, 0, 0].map(|started| {
            at = at + TRAFFIC_WINDOW / 2;
            let traffic =
                window.advance(&"web".into(), TrafficSample { at, started, ..TrafficSample::default() });
            traffic.map(|traffic| traffic.requests_per_minute)
        });
        assert_eq!(rates, [None, Some(6), Some(6), Some(0)]);
    }
}
