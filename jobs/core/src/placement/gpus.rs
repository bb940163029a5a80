//! The choice among the models and shared devices of an agent.

use api::job_file::GpuFilter;
use protocol::gpus::{GpuModel, GpuPlan, GpuStock, PlannedGpus, WHOLE_GPU, is_part};
use protocol::{Resources, Role, Scalar, TeamName};

use crate::fleet::{GpuShortage, Host, model_entry, plan_entries, share_prefix, shared_devices};

/// The GPUs that one task needs.
#[derive(Clone, Copy)]
pub(crate) struct GpuNeed<'a> {
    pub(crate) amount: Scalar,
    pub(crate) filter: &'a GpuFilter,
    pub(crate) team: &'a TeamName,
    pub(crate) role: &'a Role,
}

/// A shared device of the task's team. The fullest one sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OpenShare<'a> {
    rest_millis: u64,
    number: u32,
    model: &'a GpuModel,
}

/// The unused devices of one model. The smallest model sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnusedGpus<'a> {
    model: &'a GpuModel,
    count: u64,
}

/// The GPUs that suit a task, among some free resources of an agent.
#[derive(Default)]
struct GpuRoom<'a> {
    unused: Vec<UnusedGpus<'a>>,
    /// Number of unused devices that the task's role can have together.
    devices: u64,
    shares: Vec<OpenShare<'a>>,
    is_fragmented: bool,
}

impl GpuRoom<'_> {
    /// Chooses unused devices. They are of one model if possible, and leave the larger models to jobs that need them.
    fn choose(&self, count: u64) -> Vec<PlannedGpus> {
        let single = self.unused.iter().find(|unused| unused.count >= count);
        let mut missing = count;
        let mut chosen = Vec::new();
        for unused in single.into_iter().chain(&self.unused) {
            let taken = unused.count.min(missing);
            missing -= taken;
            if taken > 0 {
                chosen.push(PlannedGpus { model: unused.model.clone(), count: taken as u32 });
            }
        }
        chosen
    }
}

impl GpuNeed<'_> {
    /// Reports whether the sum of an agent's free GPUs alone decides if the task fits.
    pub(crate) fn is_simple_on(self, host: &Host) -> bool {
        let is_any = !is_part(self.amount) && *self.filter == GpuFilter::default();
        self.amount == Scalar::ZERO || (is_any && host.has_plain_gpus)
    }

    fn room<'h>(self, host: &'h Host, free: &Resources) -> GpuRoom<'h> {
        let stocks = &host.capacity.gpus;
        let free_of = |stock: &GpuStock| free.scalar(&model_entry(&stock.model)).millis();
        // Tasks without a plan reduce the sum, but no entry. Until the agent reports their models, they count for each.
        let unplanned =
            stocks.iter().map(free_of).sum::<u64>().saturating_sub(free.gpus().millis()).div_ceil(WHOLE_GPU);
        let unreported =
            unplanned.saturating_sub(stocks.iter().map(|stock| u64::from(stock.unplanned)).sum());
        let mut room = GpuRoom::default();
        let mut all_rests = 0_u64;
        for stock in stocks {
            let model = &stock.model;
            let is_accepted = self.filter.accepts(model);
            let prefix = share_prefix(model);
            let mut rests = 0;
            for entry in free {
                let owner = entry.name.strip_prefix(prefix.as_str()).and_then(|end| end.rsplit_once(':'));
                let Some((team, number)) = owner else { continue };
                // A device whose parts have all ended is an unused one again.
                let rest_millis = free.scalar(&entry.name).millis() % WHOLE_GPU;
                rests += rest_millis;
                if is_accepted
                    && team == self.team.as_str()
                    && let Ok(number) = number.parse()
                {
                    room.shares.push(OpenShare { rest_millis, number, model });
                }
            }
            all_rests += rests;
            if is_accepted {
                let taken = unplanned.min(u64::from(stock.unplanned) + unreported);
                let count = (free_of(stock).saturating_sub(rests) / WHOLE_GPU).saturating_sub(taken);
                room.unused.push(UnusedGpus { model, count });
                room.is_fragmented |= rests > 0;
            }
        }
        // The rests of shared devices must not add up to a device that is reserved for another role.
        let own = free.allocatable_to(self.role).gpus().millis();
        let own_rests = all_rests.saturating_sub(free.gpus().millis().saturating_sub(own) % WHOLE_GPU);
        let suitable: u64 = room.unused.iter().map(|unused| unused.count).sum();
        room.devices = suitable.min(own.saturating_sub(own_rests) / WHOLE_GPU);
        room.unused.sort();
        room.shares.sort();
        room
    }

    /// Returns how many such tasks fit into free resources. The amount must not be zero.
    pub(crate) fn copies(self, host: &Host, free: &Resources) -> u64 {
        let room = self.room(host, free);
        let millis = self.amount.millis();
        if !is_part(self.amount) {
            return room.devices * WHOLE_GPU / millis;
        }
        let in_shares: u64 = room.shares.iter().map(|share| share.rest_millis / millis).sum();
        in_shares + room.devices * (WHOLE_GPU / millis)
    }

    /// Chooses GPUs among `free` resources, and subtracts their entries from `rest`. Returns no plan if any unused
    /// devices of the agent will do. `salt` varies the numbers of shares, because a lost task may still hold an old one.
    pub(crate) fn take(
        self,
        host: &Host,
        free: &Resources,
        rest: &mut Resources,
        salt: u64,
    ) -> Result<Option<Box<GpuPlan>>, GpuShortage> {
        if self.is_simple_on(host) {
            return Ok(None);
        }
        let room = self.room(host, free);
        let stocks = &host.capacity.gpus;
        if room.unused.is_empty() {
            return Err(GpuShortage::OtherModels(stocks.iter().map(|stock| stock.model.clone()).collect()));
        }
        if let Some(share) = room.shares.iter().find(|share| share.rest_millis >= self.amount.millis()) {
            let models = vec![PlannedGpus { model: share.model.clone(), count: 1 }];
            let plan = GpuPlan { models, share: Some(share.number) };
            *rest -= &plan_entries(&plan, self.amount, self.team);
            return Ok(Some(Box::new(plan)));
        }
        let count = self.amount.millis().div_ceil(WHOLE_GPU);
        if room.devices < count {
            let largest_rest = room.shares.last().map_or(0, |share| share.rest_millis);
            let available = Scalar::from_millis(largest_rest.max(room.devices * WHOLE_GPU));
            return Err(GpuShortage::TooFew { available, is_fragmented: room.is_fragmented });
        }
        let share = is_part(self.amount).then(|| unused_share_number(host, free, salt as u32));
        let plan = GpuPlan { models: room.choose(count), share };
        let entries = plan_entries(&plan, self.amount, self.team);
        *rest += shared_devices(&entries);
        *rest -= &entries;
        Ok(Some(Box::new(plan)))
    }

    pub(crate) fn splits_device(self, host: &Host) -> bool {
        is_part(self.amount)
            && self.room(host, &host.free).shares.iter().all(|share| share.rest_millis < self.amount.millis())
    }
}

fn unused_share_number(host: &Host, free: &Resources, first: u32) -> u32 {
    let mut number = first;
    loop {
        let suffix = format!(":{number}");
        let booked = host.bookings.iter().flat_map(|booking| &booking.resources);
        if !booked.chain(free).any(|entry| entry.name.ends_with(&suffix)) {
            return number;
        }
        number = number.wrapping_add(1);
    }
}
