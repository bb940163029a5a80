//! Indexes of the jobs, so that no request visits all of them. Each new version and each review updates a job's entries.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound;
use std::str::FromStr;

use api::job_file::limits::MAX_NAME_BYTES;
use api::job_file::{JobId, JobKind};
use api::jobs::JobState;
use protocol::user::user_of;
use protocol::{QosName, TeamName};

use crate::answers::Refusal;
use crate::launch::comparable_id;
use crate::reconcile::{JobView, has_conditions, same_indices};
use crate::store::{Tables, responsible_team};

/// The place of a job in lists: the newest first. It lacks the name, because a page may end at a hidden job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListCursor {
    submitted_nanos: Reverse<u64>,
    name_hash: u64,
}

impl fmt::Display for ListCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.submitted_nanos.0, self.name_hash)
    }
}

impl FromStr for ListCursor {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let cursor = text.split_once('-').and_then(|(nanos, hash)| {
            Some(Self { submitted_nanos: Reverse(nanos.parse().ok()?), name_hash: hash.parse().ok()? })
        });
        cursor.ok_or_else(|| Refusal::Invalid("'after' must be the value of 'next' in a page".to_owned()))
    }
}

fn hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

fn hash_qos_user(qos: QosName, person: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((qos, person))
}

/// The properties that the jobs of one [`Shelf`] have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShelfKey {
    pub(crate) team: TeamName,
    /// The [`responsible_team`] of the jobs.
    pub audience: TeamName,
    /// The state that lists show.
    pub state: JobState,
    /// The type of the jobs.
    pub kind: JobKind,
}

/// Jobs in the order of lists.
pub type Shelf = BTreeMap<ListCursor, JobId>;

/// The facts under which a job is indexed at present.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CatalogEntry {
    cursor: ListCursor,
    state: JobState,
    kind: JobKind,
    principal: Option<Box<str>>,
    /// Whether this batch job waits for its first task.
    is_waiting: bool,
    /// Whether this batch job is held, or waits for other jobs.
    is_parked: bool,
    number: u64,
    /// The hash of the user and the title, while this batch job has a title and has not ended.
    namesakes: Option<u64>,
    /// The hash of the Unix account, while this batch job has not ended.
    account: Option<u64>,
    /// The hash of the team that the job is charged to.
    charged_team: u64,
    /// The hash of the QOS and the person.
    qos_user: u64,
    /// Number of unfinished array tasks, or 1 for another active batch job.
    open_elements: u32,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PersonalJob {
    /// The hash of a principal or of a Unix account.
    person: u64,
    number: u64,
}

/// The indexes of all jobs in memory.
#[derive(Debug, Default)]
pub struct JobCatalog {
    entries: BTreeMap<JobId, CatalogEntry>,
    shelves: BTreeMap<TeamName, BTreeMap<ShelfKey, Shelf>>,
    services: BTreeSet<(TeamName, JobId)>,
    schedules: BTreeSet<(TeamName, JobId)>,
    parked: BTreeSet<JobId>,
    numbers: BTreeMap<u64, JobId>,
    /// The numbers of jobs by [`CatalogEntry::namesakes`].
    namesakes: BTreeSet<(u64, u64)>,
    /// The batch jobs that have not ended, by their submitters and by their Unix accounts.
    by_person: BTreeSet<PersonalJob>,
    /// The jobs by the hash of the start of their tasks' IDs.
    task_prefixes: BTreeSet<(u64, JobId)>,
    waiting_by_team: BTreeMap<TeamName, u64>,
    waiting_by_user: BTreeMap<Box<str>, u64>,
    /// The waiting jobs by [`CatalogEntry::charged_team`].
    waiting_by_account: BTreeMap<u64, u64>,
    /// The unfinished jobs and array tasks by [`CatalogEntry::qos_user`].
    submitted_by_qos_user: BTreeMap<u64, u64>,
}

fn set_member<T: Ord>(set: &mut BTreeSet<T>, value: T, is_member: bool) {
    if is_member {
        set.insert(value);
    } else {
        set.remove(&value);
    }
}

fn count<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, amount: u64, is_added: bool) {
    let old = counts.remove(&key).unwrap_or(0);
    let new = if is_added { old + amount } else { old - amount };
    if new > 0 {
        counts.insert(key, new);
    }
}

fn names_in<'a>(
    set: &'a BTreeSet<(TeamName, JobId)>,
    team: &TeamName,
    start: &str,
) -> impl Iterator<Item = &'a JobId> + use<'a> {
    let end = JobId::from(format!("{start}{}", char::MAX));
    set.range((team.clone(), JobId::from(start))..(team.clone(), end)).map(|(_, name)| name)
}

/// Returns the jobs of several shelves that follow a cursor, in their common order.
pub fn merge<'a>(
    shelves: &[&'a Shelf],
    after: Option<ListCursor>,
) -> impl Iterator<Item = (ListCursor, &'a JobId)> + use<'a> {
    let first = |shelf: &'a Shelf, after: Option<ListCursor>| {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        shelf.range((start, Bound::Unbounded)).next().map(|(cursor, _)| (*cursor, shelf))
    };
    let mut heads: BTreeMap<_, _> = shelves.iter().filter_map(|shelf| first(shelf, after)).collect();
    std::iter::from_fn(move || {
        let (cursor, shelf) = heads.pop_first()?;
        heads.extend(first(shelf, Some(cursor)));
        Some((cursor, &shelf[&cursor]))
    })
}

impl JobCatalog {
    /// Returns the services of a team whose names start with a text, including the stopped ones.
    pub fn services_in(&self, team: &TeamName, start: &str) -> impl Iterator<Item = &JobId> + use<'_> {
        names_in(&self.services, team, start)
    }

    /// Returns the scheduled jobs of a team, including the stopped ones.
    pub fn schedules_in(&self, team: &TeamName) -> impl Iterator<Item = &JobId> + use<'_> {
        names_in(&self.schedules, team, "")
    }

    /// Returns the services that follow a name, in the order of their teams.
    pub fn services_after(&self, after: Option<&JobId>) -> impl Iterator<Item = &JobId> + use<'_> {
        let start = after.map_or(Bound::Unbounded, |name| Bound::Excluded((name.team(), name.clone())));
        self.services.range((start, Bound::Unbounded)).map(|(_, name)| name)
    }

    /// Returns the jobs other than runs, by team and state.
    pub fn shelves(&self) -> impl Iterator<Item = (&ShelfKey, &Shelf)> {
        self.shelves.values().flatten()
    }

    /// Returns the jobs of one team other than runs, by state.
    pub fn shelves_of(&self, team: &TeamName) -> impl Iterator<Item = (&ShelfKey, &Shelf)> + use<'_> {
        self.shelves.get(team).into_iter().flatten()
    }

    /// Returns the batch jobs that are held, or wait for other jobs.
    pub fn parked(&self) -> &BTreeSet<JobId> {
        &self.parked
    }

    /// Returns the jobs that may have a task whose ID starts with a text. The text must reach the dot after the name.
    pub fn with_task<'a>(&'a self, text: &'a str) -> impl Iterator<Item = &'a JobId> {
        let dots = text.match_indices('.').map(|(end, _)| end).take_while(|end| *end <= 2 * MAX_NAME_BYTES);
        dots.map(|end| hash(&comparable_id(&text[..end]))).flat_map(|wanted| {
            let following = self.task_prefixes.range((wanted, JobId::default())..);
            following.take_while(move |(prefix, _)| *prefix == wanted).map(|(_, name)| name)
        })
    }

    /// Returns the jobs by their numbers.
    pub fn numbers(&self) -> &BTreeMap<u64, JobId> {
        &self.numbers
    }

    /// Returns the numbers from `first` on of the unfinished batch jobs that may have this submitter or Unix account.
    pub fn numbers_of(&self, person: &str, first: u64) -> impl Iterator<Item = &u64> + use<'_> {
        let person = hash(person);
        let jobs = self
            .by_person
            .range(PersonalJob { person, number: first }..=PersonalJob { person, number: u64::MAX });
        jobs.map(|job| &job.number).filter(|number| self.numbers.contains_key(number))
    }

    /// Returns the last unfinished job before this one that has the same user and title.
    pub(crate) fn earlier_namesake(&self, name: &JobId) -> Option<&JobId> {
        let entry = self.entries.get(name)?;
        let namesakes = entry.namesakes?;
        let (_, number) = self.namesakes.range((namesakes, 0)..(namesakes, entry.number)).next_back()?;
        self.numbers.get(number)
    }

    pub(crate) fn waiting_in(&self, team: &TeamName) -> u64 {
        self.waiting_by_team.get(team).copied().unwrap_or(0)
    }

    pub(super) fn waiting_charged_to(&self, team: &TeamName) -> u64 {
        self.waiting_by_account.get(&hash(team.as_str())).copied().unwrap_or(0)
    }

    /// Returns the number of a person's unfinished batch jobs and array tasks in a QOS.
    pub(super) fn submitted_in(&self, qos: QosName, person: &str) -> u64 {
        self.submitted_by_qos_user.get(&hash_qos_user(qos, person)).copied().unwrap_or(0)
    }

    pub(super) fn waiting_of(&self, user: &str) -> u64 {
        self.waiting_by_user.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn remove(&mut self, name: &JobId) {
        if let Some(old) = self.entries.remove(name) {
            self.apply(name, &old, false);
        }
    }

    /// Adds a job to all indexes, or removes it from them.
    fn apply(&mut self, name: &JobId, entry: &CatalogEntry, is_added: bool) {
        let team = name.team();
        match entry.kind {
            JobKind::Service => set_member(&mut self.services, (team.clone(), name.clone()), is_added),
            JobKind::Scheduled => set_member(&mut self.schedules, (team.clone(), name.clone()), is_added),
            JobKind::Batch => set_member(&mut self.parked, name.clone(), is_added && entry.is_parked),
        }
        set_member(
            &mut self.task_prefixes,
            (hash(&comparable_id(&name.without_slashes())), name.clone()),
            is_added,
        );
        if is_added && entry.number > 0 {
            self.numbers.insert(entry.number, name.clone());
        } else {
            self.numbers.remove(&entry.number);
        }
        if let Some(namesakes) = entry.namesakes {
            set_member(&mut self.namesakes, (namesakes, entry.number), is_added);
        }
        if let Some(account) = entry.account {
            for person in entry.principal.as_deref().map(hash).into_iter().chain([account]) {
                set_member(&mut self.by_person, PersonalJob { person, number: entry.number }, is_added);
            }
        }
        count(&mut self.submitted_by_qos_user, entry.qos_user, entry.open_elements.into(), is_added);
        if entry.is_waiting {
            count(&mut self.waiting_by_team, team.clone(), 1, is_added);
            count(&mut self.waiting_by_account, entry.charged_team, 1, is_added);
            if let Some(user) = &entry.principal {
                count(&mut self.waiting_by_user, user.clone(), 1, is_added);
            }
        }
        if name.is_run() {
            return;
        }
        let key = ShelfKey {
            team: team.clone(),
            audience: responsible_team(name, entry.principal.as_deref()),
            kind: entry.kind,
            state: entry.state,
        };
        let shelves = self.shelves.entry(team.clone()).or_default();
        let shelf = shelves.entry(key.clone()).or_default();
        if is_added {
            shelf.insert(entry.cursor, name.clone());
        } else {
            shelf.remove(&entry.cursor);
        }
        if shelf.is_empty() {
            shelves.remove(&key);
        }
        if shelves.is_empty() {
            self.shelves.remove(&team);
        }
    }

    pub(crate) fn check_catalog(&self, tables: &Tables) {
        let listed = self.entries.keys().filter(|name| !tables.is_marked(name));
        let stored = tables.jobs.keys().filter(|name| !tables.is_marked(name));
        assert!(listed.eq(stored), "the catalog must have exactly the jobs");
    }

    pub(crate) fn replace_entry(&mut self, name: &JobId, entry: CatalogEntry) {
        match self.entries.insert(name.clone(), entry.clone()) {
            Some(old) if old == entry => return,
            Some(old) => self.apply(name, &old, false),
            None => {}
        }
        self.apply(name, &entry, true);
    }
}

impl CatalogEntry {
    pub(crate) fn of(view: &JobView<'_>) -> Self {
        let JobView { name, record: job, version, spec, .. } = *view;
        let is_active_batch = job.is_active() && spec.kind() == JobKind::Batch;
        let is_open_batch = job.ended_at.is_none() && spec.kind() == JobKind::Batch;
        let title = spec.title.as_deref().filter(|_| is_open_batch);
        let person = version.person();
        let open_tasks = spec.size().saturating_sub(job.tally.done.count() as u32);
        let awaits_indices =
            same_indices(spec).next().is_some() && view.waiting_since.is_none() && !view.has_attempts();
        Self {
            cursor: ListCursor {
                submitted_nanos: Reverse(job.submitted_at.as_nanos()),
                name_hash: hash(name),
            },
            state: view.state(),
            kind: spec.kind(),
            principal: version.principal.as_deref().map(Box::from),
            is_waiting: job.is_active()
                && version.is_finite()
                && job.tally.done.is_empty()
                && !view.has_attempts(),
            is_parked: is_active_batch
                && (job.hold.is_some() || awaits_indices || (!job.released && has_conditions(spec))),
            number: version.job_number,
            charged_team: hash(spec.charged_team().as_str()),
            qos_user: hash_qos_user(spec.qos(), person),
            open_elements: if is_active_batch { open_tasks.div_ceil(spec.members()) } else { 0 },
            account: is_open_batch.then(|| hash(user_of(None, &spec.task.user))),
            namesakes: title.map(|title| hash(&format!("{person}\n{title}"))),
        }
    }
}
