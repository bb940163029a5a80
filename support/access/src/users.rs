//! The table of users, with an index of their accounts, identities and routes.

use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::provider_identity::ProviderIdentity;
use crate::shared_map::SharedMap;
use crate::team::User;

/// The users by principal. Copies are cheap. The index is not stored, sent or compared.
#[derive(Clone, Debug, Default)]
pub struct Users {
    by_name: SharedMap<String, User>,
    index: SharedMap<(UserField, String), ()>,
}

/// A value by which users can be found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UserField {
    Account(String),
    Identity(ProviderIdentity),
    /// The personal team has host names or ports.
    Routes,
}

fn fields_of(user: &User) -> impl Iterator<Item = UserField> + use<> {
    let has_routes = user.personal_team.as_ref().is_some_and(|team| team.has_routes());
    let account = user.account.clone().map(UserField::Account);
    let identity = user.identity.clone().map(UserField::Identity);
    [account, identity, has_routes.then_some(UserField::Routes)].into_iter().flatten()
}

fn index_of(users: &SharedMap<String, User>) -> SharedMap<(UserField, String), ()> {
    users.iter().flat_map(|(name, user)| fields_of(user).map(|field| ((field, name.clone()), ()))).collect()
}

impl Users {
    /// Changes the record of a user, after inserting the default if there is none.
    pub fn update<R>(&mut self, name: &str, change: impl FnOnce(&mut User) -> R) -> R {
        self.remove_from_index(name);
        let result = change(self.by_name.get_or_default(name.to_owned()));
        self.add_to_index(name);
        result
    }

    /// Adds, replaces or removes a user.
    pub(crate) fn set(&mut self, name: String, user: Option<User>) {
        self.remove_from_index(&name);
        self.by_name.set(name.clone(), user);
        self.add_to_index(&name);
    }

    /// Returns the users that have a value, sorted by name.
    pub(crate) fn with(&self, field: &UserField) -> Vec<(&String, &User)> {
        self.index.paired_with(field.clone()).filter_map(|name| self.by_name.get_key_value(name)).collect()
    }

    /// Panics if the index does not match the users.
    #[cfg(test)]
    pub(crate) fn check(&self) {
        assert_eq!(self.index, index_of(&self.by_name));
    }

    fn remove_from_index(&mut self, name: &str) {
        for field in self.by_name.get(name).into_iter().flat_map(fields_of) {
            self.index.remove(&(field, name.to_owned()));
        }
    }

    fn add_to_index(&mut self, name: &str) {
        for field in self.by_name.get(name).into_iter().flat_map(fields_of) {
            self.index.insert((field, name.to_owned()), ());
        }
    }
}

impl Deref for Users {
    type Target = SharedMap<String, User>;

    fn deref(&self) -> &Self::Target {
        &self.by_name
    }
}

impl PartialEq for Users {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl Eq for Users {}

impl Serialize for Users {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_name.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Users {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let by_name = SharedMap::<String, User>::deserialize(deserializer)?;
        Ok(Self { index: index_of(&by_name), by_name })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::shared_map::VISITED_ENTRIES;
    use crate::{AccessPolicy, PolicyChange, ProviderLogin};

    fn login(number: usize) -> PolicyChange {
        PolicyChange::LogIn(ProviderLogin {
            name: format!("user{number}"),
            identity: ProviderIdentity::new("issuer", &number.to_string()),
            groups: BTreeSet::new(),
            account: Some(format!("account{number}")),
            token: None,
        })
    }

    #[test]
    fn logins_and_claims_visit_only_the_users_concerned() {
        let mut policy = AccessPolicy::default();
        for number in 0..1000 {
            policy.apply(&login(number)).unwrap();
        }
        let restored: AccessPolicy = serde_json::from_str(&serde_json::to_string(&policy).unwrap()).unwrap();
        for mut policy in [policy, restored] {
            VISITED_ENTRIES.set(0);
            policy.apply(&login(7)).unwrap();
            policy.apply(&login(1000)).unwrap();
            assert_eq!(policy.directory.user_with_account("account7"), Some("user7"));
            assert_eq!(policy.directory.user_with_account("account1000"), Some("user1000"));
            assert!(policy.directory.may_claim_port(&"user7".parse().unwrap(), 8080));
            assert!(VISITED_ENTRIES.get() < 20, "{}", VISITED_ENTRIES.get());
        }
    }

    #[test]
    fn order_of_found_users_does_not_depend_on_the_order_of_changes() {
        for names in [["ann", "bob"], ["bob", "ann"]] {
            let mut users = Users::default();
            for name in names {
                users.update(name, |user| user.account = Some("shared".to_owned()));
            }
            let found = users.with(&UserField::Account("shared".to_owned()));
            assert_eq!(found.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), ["ann", "bob"]);
        }
    }

    #[test]
    fn changed_account_is_found_only_by_its_new_name() {
        let mut users = Users::default();
        let count = |users: &Users, account: &str| users.with(&UserField::Account(account.to_owned())).len();
        for account in ["old", "new"] {
            users.update("ann", |user| user.account = Some(account.to_owned()));
            assert_eq!(count(&users, account), 1);
        }
        assert_eq!(count(&users, "old"), 0);
        users.set("ann".to_owned(), None);
        assert!(users.index.is_empty());
    }
}
