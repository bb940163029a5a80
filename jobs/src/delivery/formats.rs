//! The bodies of webhooks, and the text for people.

use std::collections::BTreeMap;

use api::events::{ClusterEvent, EventKind};
use api::notifications::{WebhookBody, WebhookFormat};
use serde::Serialize;

use crate::core::{LoggedEvent, Notification};
use crate::limits::SHORTAGE_REMINDER;
use crate::time::{format_briefly, format_time};

#[derive(Serialize)]
struct SlackMessage {
    text: String,
    mrkdwn: bool,
}

/// An alert for Alertmanager, which identifies it by its labels.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PostedAlert {
    labels: BTreeMap<&'static str, String>,
    annotations: BTreeMap<&'static str, String>,
    starts_at: String,
    /// Absent: the alert ends after Alertmanager's `resolve_timeout`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ends_at: Option<String>,
}

/// Describes an event in one line. A task can choose a part of the message.
pub(super) fn summary(event: &LoggedEvent) -> String {
    ClusterEvent::from(event).to_string().replace(char::is_control, " ")
}

fn note_about_drops(notification: &Notification) -> Option<String> {
    let count = notification.dropped;
    (count > 0).then(|| format!("{count} further events could not be delivered; see 'meseta job events'"))
}

/// Returns a line for each event.
pub(super) fn text(notification: &Notification) -> String {
    let lines =
        notification.events.iter().map(|event| format!("{}  {}", format_briefly(event.at), summary(event)));
    lines.chain(note_about_drops(notification)).collect::<Vec<_>>().join("\n")
}

pub(super) fn body(format: WebhookFormat, notification: &Notification) -> String {
    let json = match format {
        WebhookFormat::Plain => {
            let events = notification.events.iter().map(Into::into).collect();
            serde_json::to_string(&WebhookBody { events, dropped: notification.dropped })
        }
        WebhookFormat::Slack => {
            // Otherwise a message could mention a whole channel, or disguise a link.
            let text = text(notification).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            serde_json::to_string(&SlackMessage { text, mrkdwn: false })
        }
        WebhookFormat::Alertmanager => {
            let alerts = notification.events.iter().map(|event| alert(event, notification));
            let newest: BTreeMap<_, _> = alerts.map(|alert| (alert.labels.clone(), alert)).collect();
            serde_json::to_string(&Vec::from_iter(newest.values()))
        }
    };
    json.expect("the bodies must have only textual keys")
}

fn alert(event: &LoggedEvent, notification: &Notification) -> PostedAlert {
    let is_resolved = event.kind == EventKind::Recovered;
    let kind = if is_resolved { EventKind::Degraded } else { event.kind };
    let mut labels = BTreeMap::from([
        ("alertname", format!("meseta_{kind}")),
        ("severity", if kind.is_trouble() { "warning" } else { "info" }.to_owned()),
        ("team", event.team.to_string()),
    ]);
    labels.extend(event.job.as_ref().map(|job| ("job_name", job.base().to_owned())));
    labels.extend(event.agent_id.as_ref().map(|id| ("agent_id", id.to_string())));
    let mut annotations = BTreeMap::from([("summary", summary(event))]);
    annotations.extend(note_about_drops(notification).map(|note| ("description", note)));
    let end = if is_resolved { event.at } else { event.at + 2 * SHORTAGE_REMINDER };
    let ends_at = (kind == EventKind::Degraded).then(|| format_time(end));
    PostedAlert { labels, annotations, starts_at: format_time(event.at), ends_at }
}
