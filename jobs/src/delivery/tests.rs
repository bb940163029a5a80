//! Tests of the addresses and the bodies of webhooks.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use api::events::EventKind;
use libactor::Time;
use serde_json::Value;

use super::*;
use crate::core::{EventId, LoggedEvent, ReceiverKey};
use crate::secrets::SecretReader;

/// Has this value under every name.
#[derive(Debug)]
struct OneSecret(String);

impl SecretReader for OneSecret {
    fn read(&self, _: &str, _: &Owner) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.0.clone().into())
    }
}

fn notification(to: &str, submitter: Option<&str>, kinds: &[EventKind]) -> Notification {
    let owner = Owner { team: "ml".parse().unwrap(), submitter: submitter.map(str::to_owned) };
    let event = |kind: &EventKind| LoggedEvent {
        id: EventId(1),
        previous: EventId(0),
        at: Time::default(),
        kind: *kind,
        team: owner.team.clone(),
        job: Some("web@ml".into()),
        user: None,
        agent_id: None,
        message: "<!channel>\nforged".to_owned(),
    };
    let receiver = ReceiverKey { team: owner.team.clone(), name: "ops".to_owned() };
    Notification {
        receiver,
        to: to.parse().unwrap(),
        events: kinds.iter().map(event).collect(),
        owner,
        dropped: 0,
    }
}

fn failure(courier: &Courier, to: &str, submitter: Option<&str>) -> String {
    courier.send(&notification(to, submitter, &[EventKind::Failed])).unwrap_err().to_string()
}

#[test]
fn members_reach_the_masters_host_in_no_notation() {
    let courier = Courier {
        allowed_targets: vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()],
        secrets: Some(Box::new(OneSecret("http://127.0.0.1:1\n".to_owned()))),
        mailer: None,
    };
    for host in
        ["127.0.0.2", "localhost", "0.0.0.0", "2130706433", "[::1]", "[::ffff:127.0.0.1]", "169.254.169.254"]
    {
        let error = failure(&courier, &format!("http://example.com@{host}:1/"), Some("alice"));
        assert!(error.contains("--webhook_allow"), "{host}: {error}");
    }
    assert!(failure(&courier, "secret:url", None).contains("--webhook_allow"));
    assert!(!failure(&courier, "http://127.0.0.1:1", None).contains("--webhook_allow"));
}

#[test]
fn private_addresses_need_an_exception() {
    let exceptions = ["10.251.0.0/16".parse().unwrap(), "127.0.0.1:9093".parse().unwrap()];
    let is_allowed = |address: &str| addresses::is_allowed(&exceptions, address.parse().unwrap());
    let mut in_network = (1..255).map(|last| std::net::IpAddr::from([10, 251, 252, last]));
    let other_host = in_network.find(|ip| libactor::security::is_remote(*ip)).unwrap();
    assert_eq!(["8.8.8.8:443", &format!("{other_host}:80"), "127.0.0.1:9093"].map(is_allowed), [true; 3]);
    assert_eq!(
        ["10.2.0.1:80", "127.0.0.1:5050", "[fd12::1]:80", "[64:ff9b::a00:1]:80"].map(is_allowed),
        [false; 4]
    );
}

#[test]
fn redirect_is_a_failure_and_errors_reveal_no_url() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hidden", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        BufReader::new(&stream).read_until(b'}', &mut Vec::new()).unwrap();
        stream.write_all(b"HTTP/1.1 302 Found\r\nLocation: /hidden\r\nContent-Length: 0\r\n\r\n").unwrap();
        stream
    });
    assert_eq!(failure(&Courier::default(), &url, None), "the server has responded with 302 Found");
    server.join().unwrap();
    for value in ["hidden", "hidden://hidden/", "http://hid den"] {
        let courier = Courier { secrets: Some(Box::new(OneSecret(value.to_owned()))), ..Courier::default() };
        assert_eq!(failure(&courier, "secret:url", None), "the URL is invalid");
    }
}

#[test]
fn slack_gets_no_markup_and_a_recovery_resolves_its_alert() {
    let body = |format, kinds: &[EventKind]| -> Value {
        serde_json::from_str(&formats::body(format, &notification("http://a", None, kinds))).unwrap()
    };
    let slack = body(WebhookFormat::Slack, &[EventKind::Failed]);
    assert_eq!(slack["text"], "1970-01-01 00:00:00 UTC  web@ml &lt;!channel&gt; forged");
    let firing = body(WebhookFormat::Alertmanager, &[EventKind::Degraded]);
    let resolved = body(WebhookFormat::Alertmanager, &[EventKind::Degraded, EventKind::Recovered]);
    assert_eq!(firing[0]["labels"], resolved[0]["labels"]);
    assert_ne!(firing[0]["endsAt"], firing[0]["startsAt"]);
    assert_eq!(resolved[0]["endsAt"], resolved[0]["startsAt"]);
}

#[test]
fn members_send_mail_only_to_the_allowed_domains() {
    assert!(failure(&Courier::default(), "bob@example.com", None).contains("--smtp_url"));
    let mailer = Mailer::new("smtp://127.0.0.1:1", "meseta@example.com", None, Vec::new()).ok();
    let courier = Courier { mailer, ..Courier::default() };
    assert!(failure(&courier, "bob@example.com.evil", Some("alice")).contains("--smtp_domains"));
    assert!(failure(&courier, "bob@Example.com", Some("alice")).starts_with("mail server"));
}
