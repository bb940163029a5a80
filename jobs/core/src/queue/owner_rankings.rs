//! Lets a pass skip most owners when very many of them wait for the same kind of resources.
//!
//! An *owner ranking* sorts by fair share the equivalence classes that differ only in their owners, and have found no room. If
//! the first classes of a ranking still find no room, the later ones can fit only if their jobs are smaller or shorter.
//!
//! A ranking sorts its teams, and the classes within each team, by the fair-share levels that they had at their last turns.
//! A pass selects the first few as candidates, and the `QueueOrder` compares those by their present levels. When a task starts
//! or ends, its owner and its team become candidates wherever they are in the ranking. A stored level therefore lacks only the
//! decay and the use by running tasks since the last sweep. Source: Slurm's periodic calculation of priorities.
//!
//! Each pass also tries all *unranked* classes: those that have changed, and those that wait for something other than room.
//!
//! # The candidates of a pass
//! The queue uses owner rankings only while more than 256 members have waiting jobs. The owners in one ranking must
//! be able to use the same resources. A role for which the master has set resources aside therefore has rankings of
//! its own, and so does a team that needs parts of GPUs.
//!
//! A pass tries the owners that are next by fair share, those whose jobs may fit into a gap, and those whose levels
//! have changed. In detail, it selects from each ranking these candidates:
//!
//! - the first 32 teams, and the first 32 equivalence classes with promoted jobs;
//! - after each start, the next member and the next team;
//! - more members of the selected teams, until 32 equivalence classes have found no room;
//! - the equivalence classes with the smallest and the shortest job, both in the whole ranking and in each selected
//!   team;
//! - each member whose task has started or ended, and the first equivalence class of that member's team.
//!
//! If the pass after a sweep reaches its bound on work, the next pass continues with the equivalence classes that
//! were not tried.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::gpus::WHOLE_GPU;
use protocol::{Role, TeamName};

use super::bookings::Tenure;
use super::equivalence_classes::EquivalenceKey;
use super::handles::QueueView;
use super::order::QueueTurn;
use super::waiting::{GroupKey, Shape};
use crate::fleet::{Fleet, Load, ShareAccount, Tier};
use crate::limits::RANKING_DEPTH;
use crate::store::ShareKey;

/// The properties that the equivalence classes of a ranking have in common. They include all that decides
/// about room for an owner.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankingKey {
    tier: Tier,
    guarantor: Option<Role>,
    /// The innermost role for which agents have reserved resources.
    reserver: Option<Role>,
    /// The team, if the tasks need parts of GPUs. A shared device belongs to one team.
    gpu_team: Option<TeamName>,
    shape: Shape,
    has_limit: bool,
}

/// The size of the smallest job of an equivalence class, and the tenure of its shortest one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LeastNeed {
    pub(super) load: Load,
    pub(super) tenure: Tenure,
}

/// The order of the equivalence classes of one team. The lowest value is first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberPlace {
    inner_priority: Reverse<i32>,
    level: u128,
    queued_at: Time,
    class: EquivalenceKey,
}

/// The order of equivalence classes of different teams.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TeamPlace {
    level: u128,
    member: Arc<MemberPlace>,
}

/// The order of the equivalence classes with promoted jobs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PromotedPlace {
    age: Reverse<Duration>,
    team: TeamPlace,
}

/// The state of an equivalence class after the last pass in which it has had a turn.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RankingEntry {
    place: TeamPlace,
    promoted: Option<PromotedPlace>,
    need: LeastNeed,
}

impl RankingEntry {
    pub(super) fn new(
        view: &QueueView<'_>,
        class: &EquivalenceKey,
        turn: &QueueTurn,
        need: LeastNeed,
    ) -> Self {
        let levels = view.share_levels(class.account(), |_| 0);
        let member = MemberPlace {
            inner_priority: Reverse(class.common().standing.inner_priority),
            level: levels.member,
            queued_at: turn.rank.queued_at,
            class: class.clone(),
        };
        let place = TeamPlace { level: levels.team, member: Arc::new(member) };
        let promoted =
            turn.is_promoted().then(|| PromotedPlace { age: Reverse(turn.age()), team: place.clone() });
        Self { place, promoted, need }
    }
}

/// Finds the equivalence classes with the smallest job and with the shortest one.
#[derive(Debug, Default, PartialEq)]
struct NeedIndex {
    by_load: BTreeSet<(Load, Arc<MemberPlace>)>,
    by_tenure: BTreeSet<(Tenure, Arc<MemberPlace>)>,
}

impl NeedIndex {
    fn insert(&mut self, RankingEntry { place, need, .. }: &RankingEntry) {
        self.by_load.insert((need.load, place.member.clone()));
        self.by_tenure.insert((need.tenure, place.member.clone()));
    }

    fn remove(&mut self, RankingEntry { place, need, .. }: &RankingEntry) {
        self.by_load.remove(&(need.load, place.member.clone()));
        self.by_tenure.remove(&(need.tenure, place.member.clone()));
    }

    fn extremes(&self) -> impl Iterator<Item = &EquivalenceKey> {
        let smallest = self.by_load.first().map(|(_, place)| &place.class);
        let shortest = self.by_tenure.first().map(|(_, place)| &place.class);
        smallest.into_iter().chain(shortest)
    }
}

/// The equivalence classes of one team in one ranking.
#[derive(Debug, Default, PartialEq)]
struct RankedTeam {
    /// The team's level in its newest ranking entry.
    level: u128,
    members: BTreeSet<Arc<MemberPlace>>,
    needs: NeedIndex,
}

impl RankedTeam {
    fn place(&self) -> Option<TeamPlace> {
        Some(TeamPlace { level: self.level, member: self.members.first()?.clone() })
    }
}

#[derive(Debug, Default, PartialEq)]
struct OwnerRanking {
    teams: BTreeMap<ShareKey, RankedTeam>,
    /// The first equivalence class of each team.
    order: BTreeSet<TeamPlace>,
    promoted: BTreeSet<PromotedPlace>,
    needs: NeedIndex,
}

impl OwnerRanking {
    fn edit_team(&mut self, key: &ShareKey, change: impl FnOnce(&mut RankedTeam)) {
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

/// An index of all equivalence classes.
#[derive(Debug, Default)]
pub(super) struct OwnerRankings {
    rankings: BTreeMap<Arc<RankingKey>, OwnerRanking>,
    ranking_entries: BTreeMap<EquivalenceKey, RankingEntry>,
    by_team: BTreeMap<ShareKey, BTreeSet<Arc<RankingKey>>>,
    /// The ranked equivalence classes of each member.
    by_member: BTreeMap<ShareKey, BTreeSet<EquivalenceKey>>,
    unranked: BTreeSet<EquivalenceKey>,
    /// The accounts whose tasks have started or ended since the last complete pass.
    charged: BTreeSet<ShareAccount>,
    /// The roles for which agents had reserved resources at the last pass.
    reservers: BTreeSet<Role>,
}

impl OwnerRankings {
    fn key_of(&self, class: &EquivalenceKey) -> Arc<RankingKey> {
        let GroupKey { standing, shape, has_limit, .. } = class.common();
        let key = RankingKey {
            tier: standing.tier,
            guarantor: standing.guarantor.clone(),
            reserver: standing.role.with_ancestors().find(|role| self.reservers.contains(role)),
            gpu_team: (!shape.load.gpus.is_multiple_of(WHOLE_GPU)).then(|| standing.owner.team.clone()),
            shape: shape.clone(),
            has_limit: *has_limit,
        };
        self.rankings.get_key_value(&key).map_or_else(|| Arc::new(key), |(known, _)| known.clone())
    }

    pub(super) fn rank(&mut self, ranking_entry: RankingEntry) {
        let class = ranking_entry.place.member.class.clone();
        self.remove(&class);
        let account = class.account();
        let key = self.key_of(&class);
        let ranking = self.rankings.entry(key.clone()).or_default();
        ranking.needs.insert(&ranking_entry);
        ranking.promoted.extend(ranking_entry.promoted.clone());
        ranking.edit_team(&account.team, |team| {
            team.level = ranking_entry.place.level;
            team.members.insert(ranking_entry.place.member.clone());
            team.needs.insert(&ranking_entry);
        });
        self.by_team.entry(account.team.clone()).or_default().insert(key);
        self.by_member.entry(account.member.clone()).or_default().insert(class.clone());
        self.ranking_entries.insert(class, ranking_entry);
    }

    pub(super) fn remove(&mut self, class: &EquivalenceKey) {
        self.unranked.remove(class);
        let Some(ranking_entry) = self.ranking_entries.remove(class) else { return };
        let account = class.account();
        let key = self.key_of(class);
        let ranking = self.rankings.get_mut(&key).expect("each ranking entry must be of a ranking");
        ranking.needs.remove(&ranking_entry);
        if let Some(place) = &ranking_entry.promoted {
            ranking.promoted.remove(place);
        }
        ranking.edit_team(&account.team, |team| {
            team.members.remove(&ranking_entry.place.member);
            team.needs.remove(&ranking_entry);
        });
        remove_from(&mut self.by_member, &account.member, class);
        if !ranking.teams.contains_key(&account.team) {
            remove_from(&mut self.by_team, &account.team, &key);
        }
        if ranking.teams.is_empty() {
            self.rankings.remove(&key);
        }
    }

    /// Lets each pass try an equivalence class, until that finds no room.
    pub(super) fn unrank(&mut self, class: &EquivalenceKey) {
        if !self.unranked.contains(class) {
            self.remove(class);
            self.unranked.insert(class.clone());
        }
    }

    pub(super) fn is_ranked(&self, class: &EquivalenceKey) -> bool {
        self.ranking_entries.contains_key(class)
    }

    pub(super) fn has_ranked(&self) -> bool {
        !self.ranking_entries.is_empty()
    }

    pub(super) fn unrank_all(&mut self) {
        self.rankings.clear();
        self.by_team.clear();
        self.by_member.clear();
        self.charged.clear();
        self.unranked.extend(std::mem::take(&mut self.ranking_entries).into_keys());
    }

    /// Divides the rankings again if other roles have reserved resources now.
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
        classes: impl ExactSizeIterator<Item = (&'a EquivalenceKey, Option<LeastNeed>)>,
    ) {
        assert_eq!(
            classes.len(),
            self.ranking_entries.len() + self.unranked.len(),
            "each equivalence class must be indexed once"
        );
        let mut expected = Self { reservers: self.reservers.clone(), ..Self::default() };
        for (class, need) in classes.filter(|(class, _)| !self.unranked.contains(class)) {
            let mut ranking_entry = self.ranking_entries[class].clone();
            assert_eq!(Some(ranking_entry.need), need, "a ranking entry must be current");
            ranking_entry.place.level = self.rankings[&self.key_of(class)].teams[&class.account().team].level;
            expected.rank(ranking_entry);
        }
        assert_eq!(self.rankings, expected.rankings, "the rankings must match the ranking entries");
        assert_eq!(self.by_team, expected.by_team, "the rankings of each team must be indexed");
        assert_eq!(
            self.by_member, expected.by_member,
            "the equivalence classes of each member must be indexed"
        );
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

/// The equivalence classes that a pass has drawn from the rankings.
#[derive(Default)]
struct DrawnClasses {
    all: BTreeSet<EquivalenceKey>,
    /// The equivalence classes that are not yet in the `QueueOrder`.
    new: Vec<EquivalenceKey>,
}

impl DrawnClasses {
    /// Returns whether the equivalence class is new.
    fn add(&mut self, class: &EquivalenceKey) -> bool {
        let is_new = self.all.insert(class.clone());
        if is_new {
            self.new.push(class.clone());
        }
        is_new
    }
}

/// The progress of a pass through one ranking.
#[derive(Default)]
struct RankingCursor {
    last_team: Option<TeamPlace>,
    last_promoted: Option<PromotedPlace>,
    /// The last equivalence class of each team that is selected.
    last_members: BTreeMap<ShareKey, Option<Arc<MemberPlace>>>,
    /// The teams for which a further team is selected.
    followed: BTreeSet<ShareKey>,
    /// Number of equivalence classes that have found no room.
    failures: usize,
}

impl RankingCursor {
    fn draw_member(&mut self, ranking: &OwnerRanking, team: &ShareKey, drawn: &mut DrawnClasses) {
        let own = ranking.teams.get(team);
        if let Some(own) = own {
            let last = self.last_members.entry(team.clone()).or_default();
            seek(&own.members, last, |place| drawn.add(&place.class));
        }
        for class in own.into_iter().flat_map(|own| own.needs.extremes()).chain(ranking.needs.extremes()) {
            drawn.add(class);
        }
    }

    fn draw_team(&mut self, ranking: &OwnerRanking, drawn: &mut DrawnClasses) {
        let is_new = |place: &TeamPlace| !self.last_members.contains_key(&place.member.class.account().team);
        if let Some(place) = seek(&ranking.order, &mut self.last_team, is_new) {
            self.draw_member(ranking, &place.member.class.account().team, drawn);
        }
    }

    fn draw_promoted(&mut self, ranking: &OwnerRanking, drawn: &mut DrawnClasses) {
        seek(&ranking.promoted, &mut self.last_promoted, |place| drawn.add(&place.team.member.class));
    }
}

/// The progress of a pass through all rankings.
#[derive(Default)]
pub(super) struct RankingCursors {
    cursors: BTreeMap<Arc<RankingKey>, RankingCursor>,
    drawn: DrawnClasses,
    /// The teams and members that are selected in all of their rankings.
    charged: BTreeSet<ShareKey>,
}

impl RankingCursors {
    /// Draws the unranked equivalence classes, the front of each ranking, and the owners whose levels have changed.
    pub(super) fn new(rankings: &OwnerRankings) -> Self {
        let mut all = Self::default();
        for class in &rankings.unranked {
            all.drawn.add(class);
        }
        for (key, ranking) in &rankings.rankings {
            let cursor = all.cursors.entry(key.clone()).or_default();
            for _ in 0..RANKING_DEPTH.min(ranking.order.len()) {
                cursor.draw_team(ranking, &mut all.drawn);
            }
            for _ in 0..RANKING_DEPTH.min(ranking.promoted.len()) {
                cursor.draw_promoted(ranking, &mut all.drawn);
            }
        }
        for account in &rankings.charged {
            all.draw_account(rankings, account);
        }
        all
    }

    /// Returns the equivalence classes that were drawn since the last call.
    pub(super) fn take_drawn(&mut self) -> Vec<EquivalenceKey> {
        std::mem::take(&mut self.drawn.new)
    }

    /// Draws the equivalence classes that can be next in a ranking after one of a team.
    fn draw_successors(&mut self, rankings: &OwnerRankings, key: &Arc<RankingKey>, team: &ShareKey) {
        let Some((ranking, cursor)) = rankings.rankings.get(key).zip(self.cursors.get_mut(key)) else {
            return;
        };
        cursor.draw_member(ranking, team, &mut self.drawn);
        cursor.draw_promoted(ranking, &mut self.drawn);
        if cursor.followed.insert(team.clone()) {
            cursor.draw_team(ranking, &mut self.drawn);
        }
    }

    /// Draws an account whose stored levels are outdated, and its successors, in all rankings.
    fn draw_account(&mut self, rankings: &OwnerRankings, account: &ShareAccount) {
        if self.charged.insert(account.member.clone()) {
            for class in rankings.by_member.get(&account.member).into_iter().flatten() {
                if !self.drawn.add(class) {
                    self.draw_successors(rankings, &rankings.key_of(class), &account.team);
                }
            }
        }
        if self.charged.insert(account.team.clone()) {
            for key in rankings.by_team.get(&account.team).into_iter().flatten() {
                self.draw_successors(rankings, key, &account.team);
            }
        }
    }

    /// Continues after an equivalence class that needs no room, and whose levels stay the same.
    pub(super) fn pass_over(&mut self, rankings: &OwnerRankings, class: &EquivalenceKey) {
        self.draw_successors(rankings, &rankings.key_of(class), &class.account().team);
    }

    /// Continues after an equivalence class that has started a task.
    pub(super) fn advance(&mut self, rankings: &OwnerRankings, class: &EquivalenceKey) {
        self.pass_over(rankings, class);
        self.draw_account(rankings, class.account());
    }

    /// Continues in the team of an equivalence class that has found no room, unless enough equivalence
    /// classes of its ranking have.
    pub(super) fn advance_without_room(&mut self, rankings: &OwnerRankings, class: &EquivalenceKey) {
        let key = rankings.key_of(class);
        let Some((ranking, cursor)) = rankings.rankings.get(&key).zip(self.cursors.get_mut(&key)) else {
            return;
        };
        cursor.failures += usize::from(rankings.ranking_entries.contains_key(class));
        if cursor.failures < RANKING_DEPTH {
            cursor.draw_member(ranking, &class.account().team, &mut self.drawn);
        }
    }
}
