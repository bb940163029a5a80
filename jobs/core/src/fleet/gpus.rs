//! Models of GPUs and shared devices.
//!
//! Reservations, preemption and plans all add the resources of bookings to those that are free. So the queue counts each
//! model and each shared device as one more scalar resource, an *entry*. Entries never leave the scheduler.
//!
//! A shared GPU counts as whole again once all its parts are free.

use protocol::gpus::{GpuModel, GpuPlan, GpuStock, PlannedGpus};
use protocol::{Resource, Resources, Scalar, TeamName};

/// The start of the entries for shared devices. The name of a real resource cannot contain a colon.
const SHARE_PREFIX: &str = "gpu:share:";
/// The start of the entries for models of whole GPUs.
const MODEL_PREFIX: &str = "gpu:model:";
/// The start of the entries for models of MIG slices.
const SLICE_PREFIX: &str = "gpu:slice:";

pub(crate) fn model_entry(model: &GpuModel) -> String {
    let prefix = if model.is_slice() { SLICE_PREFIX } else { MODEL_PREFIX };
    format!("{prefix}{}:{}", model.memory_gb, model.name)
}

/// Returns the GPUs among some resources that are not MIG slices, in thousandths.
pub(crate) fn unsliced_gpus(resources: &Resources) -> u64 {
    let slices = resources.iter().filter(|entry| entry.name.starts_with(SLICE_PREFIX));
    slices.fold(resources.gpus(), |gpus, entry| gpus.saturating_sub(resources.scalar(&entry.name))).millis()
}

/// Returns the start of the entries for the shared devices of a model. `TEAM:NUMBER` follows.
pub(crate) fn share_prefix(model: &GpuModel) -> String {
    format!("{SHARE_PREFIX}{}:{}:", model.memory_gb, model.name)
}

/// Returns the entries of an idle agent.
pub(super) fn stock_entries(stocks: &[GpuStock]) -> Resources {
    let entry = |stock: &GpuStock| {
        Resource::scalar(model_entry(&stock.model), Scalar::from_units(stock.healthy.into()))
    };
    stocks.iter().map(entry).collect()
}

/// Returns the whole of each shared device of which some resources have a part.
pub(crate) fn shared_devices(booked: &Resources) -> Resources {
    let shares = booked.iter().filter(|one| one.name.starts_with(SHARE_PREFIX));
    shares.map(|one| Resource::scalar(one.name.clone(), Scalar::from_units(1))).collect()
}

/// Returns the entries that a task with this amount of GPUs occupies.
pub(crate) fn plan_entries(plan: &GpuPlan, amount: Scalar, team: &TeamName) -> Resources {
    let mut entries = Vec::new();
    for PlannedGpus { model, count } in &plan.models {
        if let Some(share) = plan.share {
            entries.push(Resource::scalar(format!("{}{team}:{share}", share_prefix(model)), amount));
        }
        entries.push(Resource::scalar(model_entry(model), amount.min(Scalar::from_units((*count).into()))));
    }
    entries.into_iter().collect()
}
