//! The name of a job.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use protocol::TeamName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Separates the name of a scheduled job from the number of a run.
const RUN_SEPARATOR: char = ':';
/// Precedes the name of the team. The first one counts, because that name may contain more of them.
const TEAM_SEPARATOR: char = '@';

/// A job name, such as `shop/web`, or the name of a scheduled job's run, such as `backup:3`. Outside the
/// `default` team, names include the team: `shop/web@ml` and `backup@ml:3`.
// Any string converts, because lookups need no valid name. `JobFile::validate` checks new names.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(value_type = String)]
pub struct JobId(Arc<str>);

impl JobId {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the team that owns the job. A name without a valid team is one of the team `default`.
    pub fn team(&self) -> TeamName {
        static DEFAULT: LazyLock<TeamName> = LazyLock::new(TeamName::default);
        self.named_team().and_then(|team| team.parse().ok()).unwrap_or_else(|| DEFAULT.clone())
    }

    /// Returns the text that names the team, if there is one.
    pub fn named_team(&self) -> Option<&str> {
        let job = self.split(RUN_SEPARATOR).next()?;
        job.split_once(TEAM_SEPARATOR).map(|(_, team)| team)
    }

    /// Returns the name without the team, and without the number of a run.
    pub fn base(&self) -> &str {
        self.split([TEAM_SEPARATOR, RUN_SEPARATOR]).next().unwrap_or_default()
    }

    /// Returns the number of typing errors in a text, if its author may have meant this name. The text may lack the groups.
    pub fn typing_distance(&self, typed: &str) -> Option<usize> {
        let allowed = ((typed.len() + 1) / 3).min(3);
        let forms = [self.base()].into_iter().chain(self.base().rsplit_once('/').map(|(_, last)| last));
        let candidates = forms.filter(|form| form.len().abs_diff(typed.len()) <= allowed);
        let distances =
            candidates.map(|form| strsim::osa_distance(&form.to_lowercase(), &typed.to_lowercase()));
        distances.min().filter(|distance| *distance <= allowed)
    }

    fn run_suffix(&self) -> &str {
        self.find(RUN_SEPARATOR).map_or("", |start| &self[start..])
    }

    /// Returns the name under which a team stores a job or run of this name.
    #[must_use]
    pub fn in_team(&self, team: &TeamName) -> Self {
        let local = Self::from(format!("{}{}", self.base(), self.run_suffix()));
        if team.is_default() { local } else { local.or_team(team) }
    }

    /// Adds a team, also the team `default`, unless the name has one. A lookup of the result searches no other team.
    #[must_use]
    pub fn or_team(&self, team: &TeamName) -> Self {
        if self.named_team().is_some() {
            return self.clone();
        }
        format!("{}{TEAM_SEPARATOR}{team}{}", self.base(), self.run_suffix()).into()
    }

    /// Converts a name from a response into one that means the same job in every request.
    #[must_use]
    pub fn exact(&self) -> Self {
        self.or_team(&TeamName::default())
    }

    /// Returns the name as the scheduler stores it, which is without `@default`.
    #[must_use]
    pub fn canonical(&self) -> Self {
        let default = TeamName::default();
        if self.named_team() == Some(default.as_str()) { self.in_team(&default) } else { self.clone() }
    }

    /// Returns the name of a run of this scheduled job.
    pub fn run(&self, number: u64) -> Self {
        format!("{self}{RUN_SEPARATOR}{number}").into()
    }

    /// Reports whether this is the name of a run of a scheduled job.
    pub fn is_run(&self) -> bool {
        self.contains(RUN_SEPARATOR)
    }

    /// Returns the scheduled job of a run.
    pub fn parent(&self) -> Option<Self> {
        let (parent, _) = self.split_once(RUN_SEPARATOR)?;
        Some(parent.into())
    }

    /// Returns the range of names that contains exactly the runs of this job.
    pub fn runs(&self) -> std::ops::Range<Self> {
        let start = format!("{self}{RUN_SEPARATOR}");
        let end = format!("{start}{}", char::MAX);
        start.into()..end.into()
    }

    /// Returns the name for places that allow no slash, such as task IDs and DNS: `shop-web` for `shop/web@ml`.
    pub fn without_slashes(&self) -> String {
        [self.base(), self.run_suffix()].concat().replace(['/', RUN_SEPARATOR], "-")
    }

    /// Returns `shop_web`, which starts the IDs of volumes and of Marathon's tasks.
    pub fn with_underscores(&self) -> String {
        self.in_team(&TeamName::default()).replace('/', "_").replace(RUN_SEPARATOR, "-")
    }

    /// Returns `web.shop`, the name under which tasks announce themselves to DNS. Source: Marathon.
    pub fn discovery_name(&self) -> String {
        let local = self.in_team(&TeamName::default());
        let groups: Vec<&str> = local.rsplit('/').collect();
        groups.join(".")
    }
}

impl Deref for JobId {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for JobId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl From<&str> for JobId {
    fn from(name: &str) -> Self {
        Self(name.into())
    }
}

impl From<String> for JobId {
    fn from(name: String) -> Self {
        Self(name.into())
    }
}

impl PartialEq<&str> for JobId {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
