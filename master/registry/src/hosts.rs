//! The descriptions that the hosts of agents may give of themselves.
//!
//! Constraints of tasks select hosts by these descriptions, and secrets follow the tasks. So a host is *pinned* to the
//! description of its first registration, and administrators *assign* the attributes that decide about trust. Both
//! belong to the key of the host's certificate, which outlasts the IDs of its agent. Only masters have this table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use access::SharedMap;
use libactor::login::KeyFingerprint;
use protocol::{AgentId, AgentInfo, Attribute, AttributeValue, Attributes, FaultDomain};
use serde::{Deserialize, Serialize};

use crate::{AccessRejection, AgentNode, State};

/// Maximum number of hosts without an agent in the registry. Beyond it, all such hosts are forgotten.
const MAX_ABSENT_HOSTS: usize = 10_000;
/// Maximum number of distinct attributes that have ever been assigned.
pub const MAX_ASSIGNED_ATTRIBUTES: usize = 100_000;
/// Start of the names of attributes that agents detect. They change with the hardware, and are not pinned.
const DETECTED_PREFIX: &str = "gpu_";
/// Number of digits by which messages name a key.
const SHORT_KEY_DIGITS: usize = 16;

/// The fingerprint of a host's key, in hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostKey(Arc<str>);

impl From<KeyFingerprint> for HostKey {
    fn from(key: KeyFingerprint) -> Self {
        Self(key.as_bytes().map(|byte| format!("{byte:02x}")).concat().into())
    }
}

impl std::fmt::Display for HostKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.SHORT_KEY_DIGITS$}", self.0)
    }
}

/// The pinned descriptions and the assigned attributes of all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AgentHosts {
    pins: HostPins,
    /// Shared, so that changes are recognized by the pointer.
    pub assigned: Arc<AssignedAttributes>,
}

/// The pins, with an index of their host names. Copies are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "PinsByKey", into = "PinsByKey")]
struct HostPins {
    by_key: PinsByKey,
    /// The names are in lowercase.
    by_name: SharedMap<(Arc<str>, HostKey), ()>,
}

type PinsByKey = SharedMap<HostKey, Arc<HostPin>>;

impl HostPins {
    fn insert(&mut self, host: HostKey, pin: Arc<HostPin>) {
        self.remove(&host);
        self.by_name.insert((pin.hostname.to_ascii_lowercase().into(), host.clone()), ());
        self.by_key.insert(host, pin);
    }

    fn remove(&mut self, host: &HostKey) {
        if let Some(pin) = self.by_key.remove(host) {
            self.by_name.remove(&(Arc::from(pin.hostname.to_ascii_lowercase()), host.clone()));
        }
    }

    /// Returns the hosts with a name, which must be in lowercase.
    fn named(&self, hostname: &str) -> impl Iterator<Item = (&HostKey, &Arc<HostPin>)> {
        self.by_name.paired_with(hostname.into()).filter_map(|host| Some((host, self.by_key.get(host)?)))
    }
}

impl From<PinsByKey> for HostPins {
    fn from(by_key: PinsByKey) -> Self {
        let mut pins = Self::default();
        for (host, pin) in by_key.iter() {
            pins.insert(host.clone(), pin.clone());
        }
        pins
    }
}

impl From<HostPins> for PinsByKey {
    fn from(pins: HostPins) -> Self {
        pins.by_key
    }
}

/// The description that a host has given of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct HostPin {
    hostname: String,
    domain: Option<FaultDomain>,
    attributes: Attributes,
    /// The last address that the host has proven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ip: Option<IpAddr>,
}

/// The attributes that come from administrators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AssignedAttributes {
    /// The attributes of hosts, by key.
    pub hosts: BTreeMap<HostKey, Attributes>,
    /// The attributes of the hosts that join with a token, by its ID.
    pub tokens: BTreeMap<String, Attributes>,
    /// All values that have ever been assigned, by name. Constraints may still rely on them after their last host.
    protected: BTreeMap<String, BTreeSet<AttributeValue>>,
}

/// A change of [`AgentHosts`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum HostChange {
    /// Replaces the assigned attributes of a host.
    Assign { host: HostKey, attributes: Attributes },
    /// Sets the attributes of the hosts that join with a token.
    AssignToToken { token: String, attributes: Attributes },
    /// Gives a new host the attributes of its token.
    Join { host: HostKey, token: String },
    /// Accepts the next description of a host.
    Unpin { host: HostKey },
}

/// Reason why an agent may not describe itself as it does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescriptionRejection {
    #[error(
        "this host has first registered with {before}; restore that, or let an administrator run \
         'meseta host unpin {host}' and start the agent again"
    )]
    Changed { host: HostKey, before: String },
    #[error(
        "only administrators assign the attribute '{0}'; remove it from --attributes, and let an administrator run \
         'meseta host assign HOST --attributes={0}:VALUE'"
    )]
    Protected(String),
    #[error(
        "a host with another address has this host name; choose another --hostname, or if this host replaces that \
         one, let an administrator run 'meseta host unpin {0}'"
    )]
    NameTaken(HostKey),
}

impl AgentHosts {
    /// Compares the index of host names with the pins.
    ///
    /// # Panics
    /// They differ.
    pub fn check(&self) {
        assert_eq!(self.pins, HostPins::from(self.pins.by_key.clone()), "the index must match the pins");
    }

    /// Reports whether the description of a host is pinned.
    pub fn is_pinned(&self, host: &HostKey) -> bool {
        self.pins.by_key.contains_key(host)
    }

    /// Checks the description with which an agent registers.
    ///
    /// # Errors
    /// The description differs from the pinned one, or a new host declares an attribute of the administrators or
    /// the name of another host.
    pub fn review(&self, node: AgentNode, info: &AgentInfo) -> Result<(), DescriptionRejection> {
        let host = &HostKey::from(node.key);
        let Some(pin) = self.pins.by_key.get(host) else {
            self.check_free_name(&info.hostname, node.ip)?;
            let trusted = self.trusted_attributes(host, &info.attributes);
            let refused = info.attributes.0.iter().find(|one| !trusted.0.contains(one));
            return refused.map_or(Ok(()), |one| Err(DescriptionRejection::Protected(one.name.clone())));
        };
        let before = if pin.hostname != info.hostname {
            format!("--hostname={}", pin.hostname)
        } else if pin.domain != info.domain {
            "another --domain".to_owned()
        } else if self.fixed(&pin.attributes) != self.fixed(&info.attributes) {
            format!("--attributes='{}'", self.fixed(&pin.attributes))
        } else {
            return Ok(());
        };
        Err(DescriptionRejection::Changed { host: host.clone(), before })
    }

    /// Checks that a new key may use a host name. At the same address, the key belongs to a reinstalled host or to a
    /// second agent on that host.
    fn check_free_name(&self, hostname: &str, ip: Option<IpAddr>) -> Result<(), DescriptionRejection> {
        let hostname = hostname.to_ascii_lowercase();
        let rival = self.pins.named(&hostname).find(|(_, pin)| ip.is_none() || pin.ip != ip);
        rival.map_or(Ok(()), |(host, _)| Err(DescriptionRejection::NameTaken(host.clone())))
    }

    /// Returns the attributes that count for a host. For a name that administrators use, a host retains only the
    /// value that it was pinned with, and only while no administrator has assigned that value.
    pub fn trusted_attributes(&self, host: &HostKey, declared: &Attributes) -> Attributes {
        let protected = &self.assigned.protected;
        let free = declared.0.iter().filter(|one| !protected.contains_key(&one.name));
        let pinned = self.pins.by_key.get(host).into_iter().flat_map(|pin| pin.attributes.0.iter());
        let retained =
            pinned.filter(|one| protected.get(&one.name).is_some_and(|all| !all.contains(&one.value)));
        self.with_assigned(host, free.chain(retained))
    }

    /// Adds the assigned attributes of a host to others, in place of those with the same names.
    pub fn with_assigned<'a>(
        &'a self,
        host: &HostKey,
        own: impl Iterator<Item = &'a Attribute>,
    ) -> Attributes {
        let assigned = self.assigned_to(host);
        own.filter(|one| assigned.iter().all(|other| other.name != one.name))
            .chain(assigned)
            .cloned()
            .collect()
    }

    /// Returns the attributes that an administrator or a token has assigned to a host.
    pub fn assigned_to(&self, host: &HostKey) -> &[Attribute] {
        self.assigned.hosts.get(host).map_or(&[], |attributes| &attributes.0)
    }

    /// Returns the attributes that a host chooses once, sorted by name.
    fn fixed(&self, attributes: &Attributes) -> Attributes {
        let mut fixed = attributes.0.to_vec();
        fixed.retain(|one| {
            !self.assigned.protected.contains_key(&one.name) && !one.name.starts_with(DETECTED_PREFIX)
        });
        fixed.sort_by(|one, other| one.name.cmp(&other.name));
        Attributes(fixed.into())
    }
}

impl AssignedAttributes {
    fn protect(&mut self, attributes: &Attributes) -> Result<(), AccessRejection> {
        if self.protected.values().map(BTreeSet::len).sum::<usize>() + attributes.0.len()
            > MAX_ASSIGNED_ATTRIBUTES
        {
            return Err(AccessRejection::TooManyAttributes);
        }
        for Attribute { name, value } in attributes.0.iter().cloned() {
            self.protected.entry(name).or_default().insert(value);
        }
        Ok(())
    }
}

impl State {
    /// Returns the hosts that a name stands for: a key as messages show it, the ID of an agent or a part such as `S3`,
    /// or a host name.
    pub fn hosts_named(&self, name: &str) -> BTreeSet<HostKey> {
        let pinned = self
            .hosts
            .pins
            .by_key
            .iter()
            .filter(|(key, pin)| pin.hostname == name || key.to_string() == name);
        pinned.map(|(key, _)| key.clone()).chain(self.keys_of_agents(|id| id.is_named(name))).collect()
    }

    fn keys_of_agents(&self, selects: impl Fn(&AgentId) -> bool) -> BTreeSet<HostKey> {
        let agents = self.admitted.keys().chain(self.unreachable.keys()).filter(|id| selects(id));
        agents.filter_map(|id| Some(self.node(id)?.key.into())).collect()
    }

    /// Pins the description of an admitted agent, which the master has reviewed.
    pub(super) fn pin_host(&mut self, node: AgentNode, info: &AgentInfo) {
        let host = HostKey::from(node.key);
        let pin = HostPin {
            ip: node.ip,
            hostname: info.hostname.clone(),
            domain: info.domain.clone(),
            attributes: info.attributes.clone(),
        };
        if self.hosts.pins.by_key.get(&host).is_none_or(|known| **known != pin) {
            self.forget_absent_hosts();
            Arc::make_mut(&mut self.hosts).pins.insert(host, Arc::new(pin));
        }
    }

    pub(super) fn change_hosts(&mut self, change: &HostChange) -> Result<(), AccessRejection> {
        self.forget_absent_hosts();
        let AgentHosts { pins, assigned } = Arc::make_mut(&mut self.hosts);
        let assigned = Arc::make_mut(assigned);
        match change {
            HostChange::Assign { host, attributes } => {
                assigned.protect(attributes)?;
                assigned.hosts.insert(host.clone(), attributes.clone());
            }
            HostChange::AssignToToken { token, attributes } => {
                assigned.protect(attributes)?;
                assigned.tokens.retain(|id, _| self.access.tokens.contains_key(id));
                assigned.tokens.insert(token.clone(), attributes.clone());
            }
            HostChange::Join { host, token } => {
                let attributes = assigned.tokens.get(token).ok_or(AccessRejection::UnknownToken)?;
                // A joining node has not proven that the key is its own, so it must not change a known host.
                if pins.by_key.contains_key(host) && !assigned.hosts.contains_key(host) {
                    return Err(AccessRejection::KnownHost);
                }
                assigned.hosts.entry(host.clone()).or_insert_with(|| attributes.clone());
            }
            HostChange::Unpin { host } => pins.remove(host),
        }
        Ok(())
    }

    fn forget_absent_hosts(&mut self) {
        let known = self.hosts.pins.by_key.len().max(self.hosts.assigned.hosts.len());
        if known >= self.admitted.len() + self.unreachable.len() + MAX_ABSENT_HOSTS {
            let present = self.keys_of_agents(|_| true);
            let hosts = Arc::make_mut(&mut self.hosts);
            let before = hosts.pins.by_key.clone();
            for host in before.keys().filter(|key| !present.contains(*key)) {
                hosts.pins.remove(host);
            }
            Arc::make_mut(&mut hosts.assigned).hosts.retain(|key, _| present.contains(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pin(state: &mut State, number: u16, hostname: String) {
        let mut key = [0; 32];
        key[..2].copy_from_slice(&number.to_le_bytes());
        let node = AgentNode { key: KeyFingerprint::from_bytes(key), ip: None, name: None };
        state.pin_host(node, &AgentInfo::new(hostname, 5051, protocol::Resources::default()));
    }

    #[test]
    fn renaming_a_host_frees_its_name_and_shares_most_pins_with_earlier_copies() {
        for hosts in [50, 5000] {
            let mut state = State::default();
            for number in 0..hosts {
                pin(&mut state, number, format!("Host{number}"));
            }
            let published = state.hosts.clone();
            pin(&mut state, 7, "renamed".to_owned());
            state.hosts.check();
            let pins = &state.hosts.pins;
            assert!(pins.by_key.unshared_len(&published.pins.by_key) <= 512);
            assert!(pins.by_name.unshared_len(&published.pins.by_name) <= 512);
            assert_eq!(pins.named("host1").count(), 1);
            assert!(state.hosts.check_free_name("HOST1", None).is_err());
            assert!(state.hosts.check_free_name("host7", None).is_ok());
        }
    }
}
