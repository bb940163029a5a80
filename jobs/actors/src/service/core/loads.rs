//! Reads the records of the actors that start, and then their pages of keys, in batches. The first load of each epoch also
//! reads the record of the shard.

use std::collections::{BTreeMap, VecDeque};

use libactor::codec::named;
use protocol::actor_store::{KeyRange, RangePage};

use super::shards::ShardHost;
use super::{ActivationRef, Output, StoreFailure, StoreRequest};
use crate::service::limits::MAX_LOADS;
use crate::service::messages::CallOutcome;
use crate::service::records::{Epoch, ShardId, ShardRecord};

#[derive(Debug, Default)]
pub(super) struct LoadQueue {
    waiting: VecDeque<ActivationRef>,
    open: Option<OpenLoad>,
}

/// The subjects of the ranges of a request, in their order.
#[derive(Debug)]
struct OpenLoad {
    shards: BTreeMap<ShardId, Epoch>,
    actors: Vec<ActivationRef>,
}

impl LoadQueue {
    pub(super) fn push(&mut self, actor: ActivationRef) {
        self.waiting.push_back(actor);
    }
}

impl<R> ShardHost<R> {
    pub(super) fn start_load(&mut self, out: &mut Vec<Output<R>>) {
        if self.loads.open.is_some() || self.loads.waiting.is_empty() {
            return;
        }
        let count = self.loads.waiting.len().min(MAX_LOADS);
        let mut actors: Vec<_> = self.loads.waiting.drain(..count).collect();
        actors.retain(|which| self.activation(which).is_some());
        if actors.is_empty() {
            return self.start_load(out);
        }
        let mut shards = BTreeMap::new();
        for shard in actors.iter().map(|which| which.actor.shard()) {
            if let Some(epoch) = self.epoch(shard).filter(|_| self.shard_record(shard).is_none()) {
                shards.insert(shard, epoch);
            }
        }
        let of_shards = shards.keys().map(|shard| KeyRange::only(shard.store_key()));
        let of_actors = actors.iter().filter_map(|which| Some(self.activation(which)?.unread_range()));
        out.push(Output::Store(StoreRequest::Load(of_shards.chain(of_actors).collect())));
        self.loads.open = Some(OpenLoad { shards, actors });
    }

    pub(super) fn loaded(&mut self, result: Result<Vec<RangePage>, StoreFailure>, out: &mut Vec<Output<R>>) {
        let OpenLoad { shards, mut actors } = self.loads.open.take().expect("a response must have a request");
        let mut pages = match result {
            Ok(pages) => pages.into_iter(),
            Err(failure) => {
                for which in actors {
                    self.reject_waiting(&which, &failure.0, out);
                    self.discard(&which, false, |_| CallOutcome::Postponed(failure.0.clone()), out);
                }
                return;
            }
        };
        for ((shard, epoch), page) in shards.into_iter().zip(&mut pages) {
            // Without a readable record, any earlier request may have been forgotten.
            let cautious = ShardRecord { forgotten_until: self.context.time, stamp: 0 };
            let stored = page.entries.first().map(|entry| named::decode(&entry.value).unwrap_or(cautious));
            if self.epoch(shard) == Some(epoch) {
                self.set_shard_record(shard, stored.unwrap_or_default());
            }
        }
        for omitted in actors.split_off(pages.len().min(actors.len())).into_iter().rev() {
            self.loads.waiting.push_front(omitted);
        }
        for (which, page) in actors.iter().zip(pages) {
            let of_shard = self.shard_record(which.actor.shard());
            let Some(activation) = self.activation_mut(which) else { continue };
            let of_shard = of_shard.expect("the record of a shard must be loaded before its actors");
            let before = activation.weight();
            activation.load(&page, of_shard);
            let growth = activation.weight().saturating_sub(before);
            if !activation.is_loaded() {
                self.loads.push(which.clone());
            }
            self.count_growth(growth);
            self.settle_actor(which, out);
        }
    }
}
