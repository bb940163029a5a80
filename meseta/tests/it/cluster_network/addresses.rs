//! A host that receives another address.

use super::site::ThreeHosts;
use crate::support::wait_until;

#[test]
#[ignore = "system test: needs root and ip"]
fn agent_returns_with_its_task_and_a_new_certificate_after_its_address_has_changed() {
    let mut site = ThreeHosts::start();
    site.agents[0] = None;
    site.start_agent_with(0, "--port=5051").wait_for("registered agent_id=");
    site.router.shell(
        "meseta submit --wait --name=app --instances=1 --constraint='hostname == n0' --command='echo pid $$; exec sleep 1000'",
    );
    let output =
        |site: &ThreeHosts| String::from_utf8(site.router.try_shell("meseta logs app").stdout).unwrap();
    wait_until("the task must start", || output(&site).contains("pid "));
    let before = output(&site);
    site.hosts[0].shell("ip address del 192.0.2.1/24 dev eth0; ip address add 192.0.2.77/24 dev eth0");
    let mut previous = site.agents[0].take().unwrap();
    previous.wait_for("has changed from 192.0.2.1 to 192.0.2.77");
    drop(previous);
    site.start_agent_with(0, "--port=5051").wait_for("certificate received");
    wait_until("the same process must be reachable", || {
        site.router.try_shell("meseta exec app -- true").status.success() && output(&site) == before
    });
}
