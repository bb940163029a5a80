//! Masters with copies of one work directory, on different hosts.

use super::hosts::NetworkHosts;
use crate::daemons::Meseta;

#[test]
#[ignore = "system test: needs root and ip"]
fn master_with_a_copied_work_directory_does_not_start() {
    let hosts = NetworkHosts::make(2);
    let directory = tempfile::tempdir().unwrap();
    let start = |host: u8, name: &str| {
        let work_dir = format!("--work_dir={}", directory.path().join(name).display());
        let ip = format!("--ip={}", hosts.address(host));
        hosts.on(host, || Meseta::start(&["master", &work_dir, &ip, "--port=5050"]))
    };
    let mut first = start(1, "first");
    first.wait_for("elected as the leading master");
    let [from, to] = ["first", "copy"].map(|name| directory.path().join(name));
    first.snapshot(&from, &to);
    let exit = start(2, "copy").wait_for_exit();
    let expected = format!("master 1 is already running at {}:5050", hosts.address(1));
    assert!(exit.log.last().is_some_and(|last| last.contains(&expected)), "{:#?}", exit.log);
}
