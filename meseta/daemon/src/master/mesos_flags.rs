//! Flags of Mesos that masters do not need or do not support, and those that have another meaning.

use super::super::mesos_flags::NO_MODULES;
use super::super::zookeeper::{self, quoted};
use super::membership::{Bootstrap, Membership};
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

pub const MESOS: FlagGroup = FlagGroup {
    title: "Flags of Mesos's masters that have no effect, or must have their default",
    flags: &[
        Flag::new("quorum", FlagKind::Number, "Ignored: the quorum is the majority of the masters"),
        Flag::new("zk", FlagKind::Text("URL"), "Rejected: use --peers instead of ZooKeeper"),
        Flag::ineffective("registry_fetch_timeout", "A master is not elected before it has the registry"),
        Flag::ineffective("registry_store_timeout", "A leader that loses the majority steps down by itself"),
        Flag::fixed_switch("registry_strict", false, "It must be false, as in Mesos; remove it"),
        Flag::ineffective_switch("log_auto_initialize", "An empty work directory is always initialized"),
        Flag::ineffective("authentication_v0_timeout", "A login may always take 15 seconds"),
        Flag::ineffective_switch("publish_per_framework_metrics", "The metrics have a fixed set of names"),
        Flag::unsupported("master_contender", &[], NO_MODULES),
        Flag::unsupported(
            "max_executors_per_agent",
            &[],
            "The number of executors is not limited; remove the flag, and limit the resources of the agents",
        )
        .aliases(&["max_executors_per_slave"]),
    ],
};

/// Rejects flags that contradict each other or whose function is missing.
///
/// # Errors
/// Returns an error for the first such flag.
pub fn reject_unsupported(flags: &Flags, membership: &Membership) -> Result<(), FlagError> {
    if let Some(url) = flags.text("zk").filter(|url| !url.is_empty()) {
        return Err(flags.invalid("zk", without_zookeeper(flags, url)));
    }
    if flags.text("registry") == Some("in_memory") && membership.is_replicated() {
        let problem =
            "a replicated registry must survive restarts; use replicated_log, or remove --peers and --join";
        return Err(flags.invalid("registry", problem));
    }
    Ok(())
}

/// Returns the whole command that replaces one with `--zk`. Mesos's masters mostly run on the hosts of ZooKeeper.
fn without_zookeeper(flags: &Flags, url: &str) -> String {
    let (id, peers) = zookeeper::members(flags, url);
    let others =
        flags.all().filter(|(name, _)| flags.is_set(name) && !["zk", "quorum", "id", "peers"].contains(name));
    let others: String =
        others.map(|(name, value)| format!(" {}", quoted(&format!("--{name}={value}")))).collect();
    format!(
        "Meseta does not use ZooKeeper; list all masters with --peers={peers} and select this one with --id. The whole command, \
         if the masters run on these hosts: meseta master --id={id} --peers={peers}{others}"
    )
}

/// Returns a warning for the number of masters that a new cluster has, if it is even.
pub fn warn_about_members(membership: &Membership, created: bool) {
    if let Bootstrap::NewCluster(peers) = &membership.bootstrap
        && created
        && let Some(warning) = even_members_warning(peers.len())
    {
        tracing::warn!("{warning}");
    }
}

/// Returns a warning if the number of masters is even.
pub fn even_members_warning(masters: usize) -> Option<String> {
    (masters > 0 && masters.is_multiple_of(2)).then(|| {
        let (fewer, tolerated) = (masters - 1, (masters - 1) / 2);
        format!("{masters} masters survive the loss of {tolerated}, as {fewer} would; use an odd number")
    })
}

/// Returns a warning if `--quorum` is set: the majority of the members decides.
pub fn quorum_warning(flags: &Flags, masters: usize) -> Option<String> {
    let quorum: usize = flags.parsed("quorum")?;
    let majority = masters / 2 + 1;
    let reason = format!("the quorum is always the majority of the {masters} masters, which is {majority}");
    Some(if quorum == majority {
        format!("flag '--quorum={quorum}' is not needed: {reason}")
    } else {
        format!("flag '--quorum={quorum}' is ignored: {reason}")
    })
}

#[cfg(test)]
mod tests {
    use super::super::FLAGS;
    use super::*;
    use crate::flags::{FlagSources, Positional};

    #[test]
    fn even_numbers_of_masters_cause_a_warning() {
        for odd in [1, 3, 5, 7, 9] {
            assert_eq!(even_members_warning(odd), None);
        }
        let warning = |masters| even_members_warning(masters).unwrap();
        assert_eq!(warning(2), "2 masters survive the loss of 0, as 1 would; use an odd number");
        assert_eq!(warning(4), "4 masters survive the loss of 1, as 3 would; use an odd number");
    }

    #[test]
    fn commands_with_zookeeper_are_translated() {
        let translate = |arguments: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
            let flags =
                Flags::load("master", FLAGS, Positional::None, &arguments, &FlagSources::default()).unwrap();
            without_zookeeper(&flags, flags.text("zk").unwrap()).rsplit_once(": ").unwrap().1.to_owned()
        };
        let one = ["--zk=zk://10.0.0.1:2181/mesos", "--quorum=1", "--ip=10.0.0.1", "--cluster=my cluster"];
        assert_eq!(
            translate(&one),
            "meseta master --id=1 --peers=1=10.0.0.1:5050 '--cluster=my cluster' --ip=10.0.0.1"
        );
        let three = ["--zk=zk://a:1,b:1,c:1/x", "--hostname=b", "--port=7"];
        assert_eq!(translate(&three), "meseta master --id=2 --peers=1=a:7,2=b:7,3=c:7 --hostname=b --port=7");
        assert!(translate(&["--zk=zk://a:1,b:1/x"]).starts_with("meseta master --id=N "));
    }
}
