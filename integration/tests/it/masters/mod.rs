//! Masters on separate network hosts. The leader is killed, frozen or disconnected while a framework runs
//! tasks.

mod copies;
mod hosts;
mod load;
mod processes;

use std::time::Duration;

use libactor::Clock;
use nix::sys::signal::Signal;

use hosts::NetworkHosts;
use load::LoadFramework;
use processes::MasterProcesses;

use crate::daemons::Meseta;
use crate::http::TIMEOUT;

/// Number of rounds in an ordinary run; `MESETA_DRILL_ROUNDS` overrides it.
const ROUNDS: usize = 6;
/// Duration of a fault: longer than an election takes.
const FAULT_DURATION: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum LeaderFault {
    Kill,
    Freeze,
    Disconnect,
}

#[test]
#[ignore = "system test: needs root and ip"]
fn tasks_continue_when_the_leader_fails() {
    let hosts = NetworkHosts::make(MasterProcesses::HOSTS);
    let rounds = std::env::var("MESETA_DRILL_ROUNDS").map_or(ROUNDS, |text| text.parse().unwrap());
    let directory = tempfile::tempdir().unwrap();
    let mut masters = MasterProcesses::start(&hosts, directory.path());
    let (mut leader, _) = masters.wait_for_leader(None);
    let addresses = masters.addresses();
    let token = masters.create_token(leader);
    check_logins_of_commands(&hosts, leader);
    let load = hosts.on(0, || LoadFramework::start(&addresses, token));
    load.wait_for_long_tasks();
    let framework_id = load.state().framework_id.clone();
    let clock = Clock::real();
    let mut acknowledged_roles = Vec::new();
    for round in 0..rounds {
        let fault = [LeaderFault::Kill, LeaderFault::Freeze, LeaderFault::Disconnect][round % 3];
        let role = format!("role-{round}");
        if masters.set_weight(leader, &role, 2.0) {
            acknowledged_roles.push(role);
        }
        let previous = leader;
        let start = clock.now();
        inject_fault(&hosts, &mut masters, previous, fault);
        let elected;
        (leader, elected) = masters.wait_for_leader(Some(previous));
        let works = load.wait_for_new_task();
        println!(
            "round {round}: {fault:?} of {previous}: {leader} leads after {elected:?}, a new task runs {works:?} later"
        );
        for role in &acknowledged_roles {
            assert!(
                masters.weighted_roles(leader).contains(role),
                "the acknowledged weight of {role} is lost"
            );
        }
        sleep(FAULT_DURATION.saturating_sub(clock.now().since(start)));
        repair_fault(&hosts, &mut masters, previous, fault);
        (leader, _) = masters.wait_for_leader(None);
        load.wait_for_new_task();
        let state = load.state();
        assert!(state.violations.is_empty(), "round {round}, {fault:?}: {:#?}", state.violations);
    }
    assert!(!acknowledged_roles.is_empty(), "no weight was acknowledged");
    let state = load.state();
    assert_eq!(state.framework_id, framework_id);
    assert!(state.subscribed > rounds, "the framework has subscribed {} times", state.subscribed);
    drop(state);
    load.stop();
    // The removal of the framework may happen between two of the requests.
    let start = clock.now();
    loop {
        let registries: Vec<_> = (1..=3).map(|id| masters.registry(id)).collect();
        assert!(registries[0].is_object());
        if registries.iter().all(|other| *other == registries[0]) {
            break;
        }
        assert!(clock.now().since(start) < TIMEOUT, "{registries:#?}");
    }
}

/// Checks that commands need no token on the host of a follower, and that they need one on other hosts.
fn check_logins_of_commands(hosts: &NetworkHosts, leader: u8) {
    let follower = leader % 3 + 1;
    let master = format!("--master={}:{}", hosts.address(follower), processes::PORT);
    let list_tokens =
        |host| hosts.on(host, || Meseta::start(&["auth", "token", "list", &master])).wait_for_exit();
    let local = list_tokens(follower);
    assert_eq!(local.code, Some(0), "{:?}", local.log);
    let remote = list_tokens(0);
    assert!(remote.log.iter().any(|line| line.contains("a login is required")), "{:?}", remote.log);
}

fn inject_fault(hosts: &NetworkHosts, masters: &mut MasterProcesses<'_>, id: u8, fault: LeaderFault) {
    match fault {
        LeaderFault::Kill => masters.kill(id),
        LeaderFault::Freeze => masters.master(id).signal(Signal::SIGSTOP),
        LeaderFault::Disconnect => hosts.connect(id, false),
    }
}

fn repair_fault(hosts: &NetworkHosts, masters: &mut MasterProcesses<'_>, id: u8, fault: LeaderFault) {
    match fault {
        LeaderFault::Kill => masters.restart(id),
        LeaderFault::Freeze => masters.master(id).signal(Signal::SIGCONT),
        LeaderFault::Disconnect => hosts.connect(id, true),
    }
}

#[expect(clippy::disallowed_methods, reason = "faults last for some time, and HTTP clients must poll")]
fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}
