//! The files in `docs/operations/monitoring/` with a real Prometheus, and notifications for Alertmanager and a mail server.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::{Meseta, get, installed_client, start_master, start_master_with, wait_until};

const CONFIGURATION: &str = include_str!("../../../../docs/operations/monitoring/prometheus.yml");
const ALERTS: &str = include_str!("../../../../docs/operations/monitoring/alerts.yml");
/// The time within which the manual promises an alert.
const PROMISED_DELAY: Duration = Duration::from_secs(120);

struct MonitoringServer {
    process: Meseta,
    address: String,
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

impl MonitoringServer {
    /// Starts a program whose last flag takes the address.
    fn start(directory: &Path, program: &str, flags: &[&str]) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(installed_client("monitoring").join(program));
        command.current_dir(directory);
        let process = Meseta::start_as(command, &[flags, &[&address]].concat(), &[]);
        wait_until(program, || TcpStream::connect(&address).is_ok());
        Self { process, address }
    }

    fn alertmanager(directory: &Path) -> Self {
        fs::write(directory.join("routes.yml"), "{route: {receiver: none}, receivers: [{name: none}]}")
            .unwrap();
        let flags = [
            "--config.file=routes.yml",
            "--storage.path=alerts",
            "--cluster.listen-address=",
            "--web.listen-address",
        ];
        Self::start(directory, "usr/bin/prometheus-alertmanager", &flags)
    }

    #[track_caller]
    fn until(&mut self, path: &str, condition: impl Fn(&str) -> bool) {
        let start = Instant::now();
        loop {
            if TcpStream::connect(&self.address).is_err() {
                // This fails with the output of the server, which has the reason.
                self.process.wait_for("a line after its port has closed");
            }
            let page = get(&self.address, path);
            if condition(&page) {
                return;
            }
            assert!(start.elapsed() < PROMISED_DELAY, "{page}");
            std::thread::sleep(Duration::from_millis(500));
        }
    }
}

#[test]
#[ignore = "nightly test: needs Prometheus and Alertmanager"]
fn prometheus_finds_its_targets_and_alerts_within_two_minutes_of_a_crash() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let (_master, address) = start_master(directory);
    let _agent = TidyAgent::start(directory, &address, &format!("{0}-{0}", free_port()));
    let user = JobsUser::of(&address);
    let broken = directory.join("broken");
    let command = format!(
        "echo 'orders 7' >metrics; python3 -m http.server $PORT & until [ -e {} ]; do sleep 1; done; exit 1",
        broken.display()
    );
    let file = directory.join("shop.toml");
    fs::write(&file, format!("name='shop'\ntype='service'\nports=[{{name='metrics'}}]\ncommand={command:?}"))
        .unwrap();
    user.expect(&["submit", "--wait", file.to_str().unwrap()], 0, "1/1 ready");

    user.expect(&["auth", "user", "add", "prometheus"], 0, "");
    user.expect(&["team", "add", "prometheus", "--privileges=view_all"], 0, "");
    let token = user
        .start(&["auth", "token", "create", "--principal=prometheus", "--role=viewer"])
        .wait()
        .1
        .remove(0);
    let mut alertmanager = MonitoringServer::alertmanager(directory);
    let configuration =
        CONFIGURATION.replace("10.0.0.1:5050", &address).replace("localhost:9093", &alertmanager.address);
    fs::write(directory.join("prometheus.yml"), configuration).unwrap();
    fs::write(directory.join("alerts.yml"), ALERTS).unwrap();
    fs::write(directory.join("meseta.token"), token).unwrap();
    fs::copy(directory.join("master/security/authority.crt"), directory.join("authority.crt")).unwrap();
    let flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address"];
    let mut prometheus = MonitoringServer::start(directory, "usr/bin/prometheus", &flags);
    prometheus.until("/api/v1/targets", |page| page.matches(r#""health":"up""#).count() == 3);
    for metric in
        ["orders", "meseta_job_ready_instances", "meseta_job_memory_bytes", "meseta_job_cpu_seconds_total"]
    {
        prometheus.until(&format!("/api/v1/query?query={metric}%3E0"), |page| {
            page.contains(r#""job_name":"shop""#)
        });
    }
    assert!(!get(&prometheus.address, "/api/v1/alerts").contains("shop"));

    fs::write(broken, "").unwrap();
    let start = Instant::now();
    alertmanager.until("/api/v2/alerts", |page| page.contains("MesetaServiceCrashing"));
    println!("Alertmanager has the alert after {:?}", start.elapsed());
    assert!(!get(&prometheus.address, "/api/v1/rules").contains(r#""health":"err""#));
}

#[test]
#[ignore = "nightly test: needs Alertmanager and a mail server"]
fn shortage_reaches_a_mail_server_and_alertmanager_and_is_resolved() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let mut alertmanager = MonitoringServer::alertmanager(directory);
    let mut mail = MonitoringServer::start(directory, "bin/python3", &["-u", "-m", "aiosmtpd", "-n", "-l"]);
    let url = format!("--smtp_url=smtp://{}", mail.address);
    let (_master, address) = start_master_with(directory, &[&url, "--smtp_from=meseta@example.com"]);
    let _agent = TidyAgent::start(directory, &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(
        &["team", "notify", "add", "pager", &format!("alertmanager:http://{}", alertmanager.address)],
        0,
        "",
    );
    user.expect(&["submit", "--name=web", "--instances=1", "--notify=ops@example.com", "--", "false"], 0, "");
    alertmanager.until("/api/v2/alerts", |page| page.contains("meseta_degraded"));
    mail.process.wait_for("To: ops@example.com");
    mail.process.wait_for("Subject: [meseta] web has 0 of 1 instances ready");
    user.expect(&["stop", "web"], 0, "");
    alertmanager.until("/api/v2/alerts", |page| !page.contains("meseta_degraded"));
}
