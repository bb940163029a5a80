//! The table of shared teams, with an index of their members, groups, roles and accounts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::{Role, TeamName};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::policy_change::PolicyRejection;
use crate::shared_map::SharedMap;
use crate::team::{Privilege, Team};

/// The shared teams by name. Copies are cheap. The index is not stored, sent or compared.
#[derive(Clone, Debug, Default)]
pub struct SharedTeams {
    by_name: SharedMap<TeamName, Arc<Team>>,
    index: SharedMap<IndexEntry, ()>,
}

/// A setting by which teams can be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TeamField {
    Member,
    Group,
    Role,
    Account,
    /// The team has host names or ports. The value is empty.
    Routes,
    /// The team has [`Privilege::ViewAll`]. The value is empty.
    ViewAll,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    field: TeamField,
    value: Arc<str>,
    team: TeamName,
}

impl SharedTeams {
    /// Returns the number of teams.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Reports whether there is no team.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the settings of a team.
    pub fn get(&self, name: &TeamName) -> Option<&Team> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    /// Reports whether a team exists.
    pub fn contains_key(&self, name: &TeamName) -> bool {
        self.by_name.contains_key(name)
    }

    /// Returns the sorted names.
    pub fn keys(&self) -> impl Iterator<Item = &TeamName> {
        self.by_name.keys()
    }

    /// Returns the settings of all teams.
    pub fn values(&self) -> impl Iterator<Item = &Team> + Clone {
        self.by_name.values().map(Arc::as_ref)
    }

    /// Returns the teams that differ from those in `older`, with their settings unless they were removed.
    pub(crate) fn differences<'a>(
        &'a self,
        older: &'a Self,
    ) -> impl Iterator<Item = (&'a TeamName, Option<&'a Arc<Team>>)> {
        self.by_name.differences(&older.by_name)
    }

    /// Changes the settings of a team. They are not validated.
    ///
    /// # Errors
    /// The team does not exist.
    pub fn update(&mut self, name: &TeamName, change: impl FnOnce(&mut Team)) -> Result<(), PolicyRejection> {
        let mut team = self.get(name).ok_or(PolicyRejection::UnknownTeam)?.clone();
        change(&mut team);
        self.insert(name.clone(), team);
        Ok(())
    }

    /// Adds or replaces a team. Nothing is validated.
    pub fn insert(&mut self, name: TeamName, team: Team) {
        let old = self.get(&name).map(|old| index_entries(&name, old)).unwrap_or_default();
        let new = index_entries(&name, &team);
        for entry in old.difference(&new) {
            self.index.remove(entry);
        }
        for entry in new.difference(&old) {
            self.index.insert(entry.clone(), ());
        }
        self.by_name.insert(name, Arc::new(team));
    }

    pub(crate) fn remove(&mut self, name: &TeamName) -> Option<Arc<Team>> {
        let team = self.by_name.remove(name)?;
        for entry in index_entries(name, &team) {
            self.index.remove(&entry);
        }
        Some(team)
    }

    /// Returns the teams that have a value in a field.
    pub(crate) fn with(&self, field: TeamField, value: &str) -> impl Iterator<Item = &TeamName> {
        self.entries_from(field, value)
            .take_while(move |entry| *entry.value == *value)
            .map(|entry| &entry.team)
    }

    /// Returns the teams that have host names or ports.
    pub(crate) fn with_routes(&self) -> impl Iterator<Item = (&TeamName, &Team)> {
        self.with(TeamField::Routes, "").filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Returns the teams that have a role or one of its ancestors.
    pub(crate) fn owners_of(&self, role: &Role) -> impl Iterator<Item = &TeamName> {
        let paths = std::iter::successors(Some(role.as_str()), |path| Some(path.rsplit_once('/')?.0));
        paths.flat_map(|path| self.with(TeamField::Role, path))
    }

    /// Reports whether a team other than `own` has this role, or a role above or below it.
    pub(crate) fn is_role_taken(&self, role: &Role, own: &TeamName) -> bool {
        let prefix = format!("{role}/");
        let mut below =
            self.entries_from(TeamField::Role, &prefix).take_while(|entry| entry.value.starts_with(&prefix));
        below.any(|entry| entry.team != *own) || self.owners_of(role).any(|team| team != own)
    }

    fn entries_from(&self, field: TeamField, value: &str) -> impl Iterator<Item = &IndexEntry> {
        let entries = self.index.iter_from(move |entry| (entry.field, &*entry.value) < (field, value));
        entries.map(|(entry, ())| entry).take_while(move |entry| entry.field == field)
    }

    /// Compares the index with the teams.
    ///
    /// # Panics
    /// They differ.
    pub fn check(&self) {
        let expected: BTreeSet<IndexEntry> =
            self.by_name.iter().flat_map(|(name, team)| index_entries(name, team)).collect();
        assert!(self.index.keys().eq(&expected), "the index must match the teams");
    }
}

fn index_entries(name: &TeamName, team: &Team) -> BTreeSet<IndexEntry> {
    let entry = |field, value: &str| IndexEntry { field, value: value.into(), team: name.clone() };
    let mut entries = BTreeSet::new();
    entries.extend(team.members.keys().map(|member| entry(TeamField::Member, member)));
    entries.extend(team.groups.keys().map(|group| entry(TeamField::Group, group)));
    entries.extend(team.roles.iter().map(|role| entry(TeamField::Role, role.as_str())));
    entries.extend(team.accounts.iter().map(|account| entry(TeamField::Account, account)));
    if team.has_routes() {
        entries.insert(entry(TeamField::Routes, ""));
    }
    if team.privileges.contains(&Privilege::ViewAll) {
        entries.insert(entry(TeamField::ViewAll, ""));
    }
    entries
}

impl PartialEq for SharedTeams {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl Eq for SharedTeams {}

impl Serialize for SharedTeams {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_name.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SharedTeams {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut teams = Self::default();
        for (name, team) in BTreeMap::<TeamName, Team>::deserialize(deserializer)? {
            teams.insert(name, team);
        }
        Ok(teams)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy_change::MAX_TEAMS;
    use crate::shared_map::VISITED_ENTRIES;
    use crate::team::Right;
    use crate::{AccessPolicy, Directory, PolicyChange};

    fn name(number: usize) -> TeamName {
        format!("team{number}").parse().unwrap()
    }

    fn create(number: usize, role: &str) -> PolicyChange {
        let members = [(format!("user{number}"), Right::Manage)].into();
        let team = Team { members, roles: vec![role.into()], ..Team::default() };
        PolicyChange::CreateTeam { name: name(number), team }
    }

    fn policy(teams: usize) -> AccessPolicy {
        let mut policy = AccessPolicy::default();
        for number in 0..teams {
            policy.apply(&create(number, &format!("org/r{number}"))).unwrap();
        }
        policy
    }

    #[test]
    fn authorization_and_changes_visit_only_the_teams_concerned() {
        let [small, large] = [100, MAX_TEAMS].map(|teams| {
            let mut policy = policy(teams);
            let before = policy.directory.clone();
            VISITED_ENTRIES.set(0);
            assert_eq!(before.team_of_role(&"org/r7/web".into()), name(7));
            assert_eq!(before.teams_of("user7").len(), 2);
            assert!(!before.views_all("user7"));
            policy.apply(&PolicyChange::RemoveTeam { name: name(7) }).unwrap();
            policy.apply(&create(7, "new")).unwrap();
            policy.apply(&PolicyChange::RemoveUser { name: "user7".into() }).unwrap();
            let visits = VISITED_ENTRIES.get();
            let after = &policy.directory;
            after.teams.check();
            assert!(after.team(&name(7)).members.is_empty());
            assert!(after.teams.by_name.unshared_len(&before.teams.by_name) <= 256);
            assert!(after.users.unshared_len(&before.users) <= 256);
            assert!(libactor::message_size(&policy) < libactor::limits::MAX_BODY_BYTES / 5);
            visits
        });
        assert_eq!(small, large);
    }

    #[test]
    fn privilege_to_view_all_is_found_without_visiting_the_teams_of_the_principal() {
        let [small, large] = [10, 1000].map(|teams| {
            let mut directory = Directory::default();
            let team = Team { members: [("ann".to_owned(), Right::View)].into(), ..Team::default() };
            for number in 0..teams {
                directory.teams.insert(name(number), team.clone());
            }
            VISITED_ENTRIES.set(0);
            assert!(!directory.views_all("ann"));
            directory.teams.update(&name(9), |team| team.privileges = [Privilege::ViewAll].into()).unwrap();
            assert!(directory.views_all("ann"));
            assert!(!directory.views_all("bob"));
            VISITED_ENTRIES.get()
        });
        assert_eq!(small, large);
    }

    #[test]
    fn roles_above_and_below_those_of_other_teams_are_taken() {
        let mut policy = policy(2);
        policy.apply(&create(2, "org-b")).unwrap();
        for role in ["org", "org/r1", "org/r1/web"] {
            assert_eq!(policy.apply(&create(3, role)), Err(PolicyRejection::RoleTaken), "{role}");
        }
        policy.apply(&create(3, "org/r")).unwrap();
        let stored = serde_json::to_string(&policy).unwrap();
        let restored: AccessPolicy = serde_json::from_str(&stored).unwrap();
        restored.directory.teams.check();
        assert_eq!(restored, policy);
    }
}
