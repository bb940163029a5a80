//! A *crowd* has the families that differ only in their owners, and have found no room. If the first ones of them still
//! find none, the others fit only if they are smaller or shorter.
//!
//! A crowd has the two levels of fair share: it orders its teams, and the families of each team, by their levels at their
//! last turns. The lineup compares the present levels, so it needs only the next family of each team that has had a turn, and
//! the next teams. The start or the end of a task lines up its owner and its team wherever they are. A stored level therefore
//! lacks only the decay and the use by running tasks since the last sweep.
//! Source: Slurm's periodic calculation of priorities.
//!
//! Each pass also tries all *unranked* families: those that have changed, and those that wait for something other than room.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::gpus::WHOLE_GPU;
use protocol::{Role, TeamName};

use super::bookings::Tenure;
use super::families::FamilyKey;
use super::handles::QueueView;
use super::lineup::QueueTurn;
use super::waiting::{GroupKey, Shape};
use crate::fleet::{Fleet, Load, ShareAccount, Tier};
use crate::limits::CROWD_DEPTH;
use crate::store::ShareKey;

/// The properties that the families of a crowd have in common. They include all that decides about room for an owner.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CrowdKey {
    tier: Tier,
    guarantor: Option<Role>,
    /// The innermost role for which agents have reserved resources.
    reserver: Option<Role>,
    /// The team, if the tasks need parts of GPUs. A shared device belongs to one team.
    gpu_team: Option<TeamName>,
    shape: Shape,
    has_limit: bool,
}

/// The size of the smallest job of a family, and the tenure of its shortest one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LeastNeed {
    pub(super) load: Load,
    pub(super) tenure: Tenure,
}

/// The order of the families of one team. The lowest value is first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberPlace {
    inner_priority: Reverse<i32>,
    level: u128,
    queued_at: Time,
    family: FamilyKey,
}

/// The order of families of different teams.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TeamPlace {
    level: u128,
    member: Arc<MemberPlace>,
}

/// The order of the families with promoted jobs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PromotedPlace {
    age: Reverse<Duration>,
    team: TeamPlace,
}

/// The state of a family after the last pass in which it has had a turn.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Ticket {
    place: TeamPlace,
    promoted: Option<PromotedPlace>,
    need: LeastNeed,
}

impl Ticket {
    pub(super) fn new(view: &QueueView<'_>, family: &FamilyKey, turn: &QueueTurn, need: LeastNeed) -> Self {
        let levels = view.share_levels(family.account(), |_| 0);
        let member = MemberPlace {
            inner_priority: Reverse(family.common().standing.inner_priority),
            level: levels.member,
            queued_at: turn.rank.queued_at,
            family: family.clone(),
        };
        let place = TeamPlace { level: levels.team, member: Arc::new(member) };
        let promoted =
            turn.is_promoted().then(|| PromotedPlace { age: Reverse(turn.age()), team: place.clone() });
        Self { place, promoted, need }
    }
}

/// Finds the families with the smallest job and with the shortest one.
#[derive(Debug, Default, PartialEq)]
struct NeedIndex {
    by_load: BTreeSet<(Load, Arc<MemberPlace>)>,
    by_tenure: BTreeSet<(Tenure, Arc<MemberPlace>)>,
}

impl NeedIndex {
    fn insert(&mut self, Ticket { place, need, .. }: &Ticket) {
        self.by_load.insert((need.load, place.member.clone()));
        self.by_tenure.insert((need.tenure, place.member.clone()));
    }

    fn remove(&mut self, Ticket { place, need, .. }: &Ticket) {
        self.by_load.remove(&(need.load, place.member.clone()));
        self.by_tenure.remove(&(need.tenure, place.member.clone()));
    }

    fn extremes(&self) -> impl Iterator<Item = &FamilyKey> {
        let smallest = self.by_load.first().map(|(_, place)| &place.family);
        let shortest = self.by_tenure.first().map(|(_, place)| &place.family);
        smallest.into_iter().chain(shortest)
    }
}

/// The families of one team in one crowd.
#[derive(Debug, Default, PartialEq)]
struct CrowdTeam {
    /// The team's level in its newest ticket.
    level: u128,
    members: BTreeSet<Arc<MemberPlace>>,
    needs: NeedIndex,
}

impl CrowdTeam {
    fn place(&self) -> Option<TeamPlace> {
        Some(TeamPlace { level: self.level, member: self.members.first()?.clone() })
    }
}

#[derive(Debug, Default, PartialEq)]
struct Crowd {
    teams: BTreeMap<ShareKey, CrowdTeam>,
    /// The first family of each team.
    order: BTreeSet<TeamPlace>,
    promoted: BTreeSet<PromotedPlace>,
    needs: NeedIndex,
}

impl Crowd {
    fn edit_team(&mut self, key: &ShareKey, change: impl FnOnce(&mut CrowdTeam)) {
        let team = self.teams.entry(key.clone()).or_default();
        if let Some(place) = team.place() {
            self.order.remove(&place);
        }
        change(team);
        self.order.extend(team.place());
        if team.members.is_empty() {
            self.teams.remove(key);
        }
    }
}

fn remove_from<V: Ord>(sets: &mut BTreeMap<ShareKey, BTreeSet<V>>, key: &ShareKey, value: &V) {
    if sets.get_mut(key).is_some_and(|set| set.remove(value) && set.is_empty()) {
        sets.remove(key);
    }
}

/// An index of all families.
#[derive(Debug, Default)]
pub(super) struct Crowds {
    crowds: BTreeMap<Arc<CrowdKey>, Crowd>,
    tickets: BTreeMap<FamilyKey, Ticket>,
    by_team: BTreeMap<ShareKey, BTreeSet<Arc<CrowdKey>>>,
    /// The ranked families of each member.
    by_member: BTreeMap<ShareKey, BTreeSet<FamilyKey>>,
    unranked: BTreeSet<FamilyKey>,
    /// The accounts whose tasks have started or ended since the last complete pass.
    charged: BTreeSet<ShareAccount>,
    /// The roles for which agents had reserved resources at the last pass.
    reservers: BTreeSet<Role>,
}

impl Crowds {
    fn key_of(&self, family: &FamilyKey) -> Arc<CrowdKey> {
        let GroupKey { standing, shape, has_limit, .. } = family.common();
        let key = CrowdKey {
            tier: standing.tier,
            guarantor: standing.guarantor.clone(),
            reserver: standing.role.with_ancestors().find(|role| self.reservers.contains(role)),
            gpu_team: (!shape.load.gpus.is_multiple_of(WHOLE_GPU)).then(|| standing.owner.team.clone()),
            shape: shape.clone(),
            has_limit: *has_limit,
        };
        self.crowds.get_key_value(&key).map_or_else(|| Arc::new(key), |(known, _)| known.clone())
    }

    pub(super) fn rank(&mut self, ticket: Ticket) {
        let family = ticket.place.member.family.clone();
        self.remove(&family);
        let account = family.account();
        let key = self.key_of(&family);
        let crowd = self.crowds.entry(key.clone()).or_default();
        crowd.needs.insert(&ticket);
        crowd.promoted.extend(ticket.promoted.clone());
        crowd.edit_team(&account.team, |team| {
            team.level = ticket.place.level;
            team.members.insert(ticket.place.member.clone());
            team.needs.insert(&ticket);
        });
        self.by_team.entry(account.team.clone()).or_default().insert(key);
        self.by_member.entry(account.member.clone()).or_default().insert(family.clone());
        self.tickets.insert(family, ticket);
    }

    pub(super) fn remove(&mut self, family: &FamilyKey) {
        self.unranked.remove(family);
        let Some(ticket) = self.tickets.remove(family) else { return };
        let account = family.account();
        let key = self.key_of(family);
        let crowd = self.crowds.get_mut(&key).expect("each ticket must be of a crowd");
        crowd.needs.remove(&ticket);
        if let Some(place) = &ticket.promoted {
            crowd.promoted.remove(place);
        }
        crowd.edit_team(&account.team, |team| {
            team.members.remove(&ticket.place.member);
            team.needs.remove(&ticket);
        });
        remove_from(&mut self.by_member, &account.member, family);
        if !crowd.teams.contains_key(&account.team) {
            remove_from(&mut self.by_team, &account.team, &key);
        }
        if crowd.teams.is_empty() {
            self.crowds.remove(&key);
        }
    }

    /// Lets each pass try a family, until that finds no room.
    pub(super) fn unrank(&mut self, family: &FamilyKey) {
        if !self.unranked.contains(family) {
            self.remove(family);
            self.unranked.insert(family.clone());
        }
    }

    pub(super) fn is_ranked(&self, family: &FamilyKey) -> bool {
        self.tickets.contains_key(family)
    }

    pub(super) fn has_ranked(&self) -> bool {
        !self.tickets.is_empty()
    }

    pub(super) fn unrank_all(&mut self) {
        self.crowds.clear();
        self.by_team.clear();
        self.by_member.clear();
        self.charged.clear();
        self.unranked.extend(std::mem::take(&mut self.tickets).into_keys());
    }

    /// Divides the crowds again if other roles have reserved resources now.
    pub(super) fn follow_reservers(&mut self, fleet: &Fleet) {
        if !fleet.reservers().eq(&self.reservers) {
            self.unrank_all();
            self.reservers = fleet.reservers().cloned().collect();
        }
    }

    /// Notes that a task has started or ended. That changes two levels, and an end leaves room that suits its owner.
    pub(super) fn note_charge(&mut self, account: &ShareAccount) {
        if self.by_team.contains_key(&account.team) {
            self.charged.insert(account.clone());
        }
    }

    pub(super) fn note_complete_pass(&mut self) {
        self.charged.clear();
    }

    pub(super) fn check<'a>(
        &self,
        families: impl ExactSizeIterator<Item = (&'a FamilyKey, Option<LeastNeed>)>,
    ) {
        assert_eq!(
            families.len(),
            self.tickets.len() + self.unranked.len(),
            "each family must be indexed once"
        );
        let mut expected = Self { reservers: self.reservers.clone(), ..Self::default() };
        for (family, need) in families.filter(|(family, _)| !self.unranked.contains(family)) {
            let mut ticket = self.tickets[family].clone();
            assert_eq!(Some(ticket.need), need, "a ticket must be current");
            ticket.place.level = self.crowds[&self.key_of(family)].teams[&family.account().team].level;
            expected.rank(ticket);
        }
        assert_eq!(self.crowds, expected.crowds, "the crowds must match the tickets");
        assert_eq!(self.by_team, expected.by_team, "the crowds of each team must be indexed");
        assert_eq!(self.by_member, expected.by_member, "the families of each member must be indexed");
    }
}

/// Moves a cursor to the next value of a set that `accepts` takes, and returns that value.
fn seek<'a, T: Ord + Clone>(
    set: &'a BTreeSet<T>,
    cursor: &mut Option<T>,
    mut accepts: impl FnMut(&T) -> bool,
) -> Option<&'a T> {
    let start = cursor.clone().map_or(Unbounded, Excluded);
    set.range((start, Unbounded)).find(|value| {
        *cursor = Some((*value).clone());
        accepts(value)
    })
}

/// The families that a pass has drawn from the crowds.
#[derive(Default)]
struct DrawnFamilies {
    all: BTreeSet<FamilyKey>,
    /// The families that the lineup still lacks.
    new: Vec<FamilyKey>,
}

impl DrawnFamilies {
    /// Returns whether the family is new.
    fn add(&mut self, family: &FamilyKey) -> bool {
        let is_new = self.all.insert(family.clone());
        if is_new {
            self.new.push(family.clone());
        }
        is_new
    }
}

/// The progress of a pass through one crowd.
#[derive(Default)]
struct CrowdCursor {
    last_team: Option<TeamPlace>,
    last_promoted: Option<PromotedPlace>,
    /// The last family of each team that is lined up.
    last_members: BTreeMap<ShareKey, Option<Arc<MemberPlace>>>,
    /// The teams for which a further team is lined up.
    followed: BTreeSet<ShareKey>,
    /// Number of families that have found no room.
    failures: usize,
}

impl CrowdCursor {
    fn draw_member(&mut self, crowd: &Crowd, team: &ShareKey, drawn: &mut DrawnFamilies) {
        let own = crowd.teams.get(team);
        if let Some(own) = own {
            let last = self.last_members.entry(team.clone()).or_default();
            seek(&own.members, last, |place| drawn.add(&place.family));
        }
        for family in own.into_iter().flat_map(|own| own.needs.extremes()).chain(crowd.needs.extremes()) {
            drawn.add(family);
        }
    }

    fn draw_team(&mut self, crowd: &Crowd, drawn: &mut DrawnFamilies) {
        let is_new = |place: &TeamPlace| !self.last_members.contains_key(&place.member.family.account().team);
        if let Some(place) = seek(&crowd.order, &mut self.last_team, is_new) {
            self.draw_member(crowd, &place.member.family.account().team, drawn);
        }
    }

    fn draw_promoted(&mut self, crowd: &Crowd, drawn: &mut DrawnFamilies) {
        seek(&crowd.promoted, &mut self.last_promoted, |place| drawn.add(&place.team.member.family));
    }
}

/// The progress of a pass through all crowds.
#[derive(Default)]
pub(super) struct CrowdCursors {
    cursors: BTreeMap<Arc<CrowdKey>, CrowdCursor>,
    drawn: DrawnFamilies,
    /// The teams and members that are lined up in all of their crowds.
    charged: BTreeSet<ShareKey>,
}

impl CrowdCursors {
    /// Draws the unranked families, the front of each crowd, and the owners whose levels have changed.
    pub(super) fn new(crowds: &Crowds) -> Self {
        let mut all = Self::default();
        for family in &crowds.unranked {
            all.drawn.add(family);
        }
        for (key, crowd) in &crowds.crowds {
            let cursor = all.cursors.entry(key.clone()).or_default();
            for _ in 0..CROWD_DEPTH.min(crowd.order.len()) {
                cursor.draw_team(crowd, &mut all.drawn);
            }
            for _ in 0..CROWD_DEPTH.min(crowd.promoted.len()) {
                cursor.draw_promoted(crowd, &mut all.drawn);
            }
        }
        for account in &crowds.charged {
            all.draw_account(crowds, account);
        }
        all
    }

    /// Returns the families that were drawn since the last call.
    pub(super) fn take_drawn(&mut self) -> Vec<FamilyKey> {
        std::mem::take(&mut self.drawn.new)
    }

    /// Draws the families that can be next in a crowd after one of a team.
    fn draw_successors(&mut self, crowds: &Crowds, key: &Arc<CrowdKey>, team: &ShareKey) {
        let Some((crowd, cursor)) = crowds.crowds.get(key).zip(self.cursors.get_mut(key)) else { return };
        cursor.draw_member(crowd, team, &mut self.drawn);
        cursor.draw_promoted(crowd, &mut self.drawn);
        if cursor.followed.insert(team.clone()) {
            cursor.draw_team(crowd, &mut self.drawn);
        }
    }

    /// Draws an account whose stored levels are outdated, and its successors, in all crowds.
    fn draw_account(&mut self, crowds: &Crowds, account: &ShareAccount) {
        if self.charged.insert(account.member.clone()) {
            for family in crowds.by_member.get(&account.member).into_iter().flatten() {
                if !self.drawn.add(family) {
                    self.draw_successors(crowds, &crowds.key_of(family), &account.team);
                }
            }
        }
        if self.charged.insert(account.team.clone()) {
            for key in crowds.by_team.get(&account.team).into_iter().flatten() {
                self.draw_successors(crowds, key, &account.team);
            }
        }
    }

    /// Continues after a family that needs no room, and whose levels stay the same.
    pub(super) fn pass_over(&mut self, crowds: &Crowds, family: &FamilyKey) {
        self.draw_successors(crowds, &crowds.key_of(family), &family.account().team);
    }

    /// Continues after a family that has started a task.
    pub(super) fn advance(&mut self, crowds: &Crowds, family: &FamilyKey) {
        self.pass_over(crowds, family);
        self.draw_account(crowds, family.account());
    }

    /// Continues in the team of a family that has found no room, unless enough families of its crowd have.
    pub(super) fn advance_without_room(&mut self, crowds: &Crowds, family: &FamilyKey) {
        let key = crowds.key_of(family);
        let Some((crowd, cursor)) = crowds.crowds.get(&key).zip(self.cursors.get_mut(&key)) else { return };
        cursor.failures += usize::from(crowds.tickets.contains_key(family));
        if cursor.failures < CROWD_DEPTH {
            cursor.draw_member(crowd, &family.account().team, &mut self.drawn);
        }
    }
}
