//! Messages recorded from Mesos are parsed, and printed identically.

use super::Codec;
use crate::Format::{Json, Protobuf};

fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.is_empty())
}

/// Replaces each number by the text that Meseta prints. Meseta prints the shortest text of a number; Mesos sometimes
/// prints another one, which differs in the last of 17 digits.
fn with_our_numbers(line: &str) -> String {
    let mut out = String::new();
    // Every second piece is a string. No recorded string contains a quote.
    for (index, piece) in line.split('"').enumerate() {
        if index > 0 {
            out.push('"');
        }
        for part in piece.split_inclusive([',', ':', '[', ']', '{', '}']) {
            let number = part.trim_end_matches([',', ':', '[', ']', '{', '}']);
            match number.parse::<f64>() {
                Ok(double) if index % 2 == 0 && number.contains('.') => {
                    let mut text = Vec::new();
                    crate::json::print::double(double, &mut text);
                    assert_eq!(text.len(), number.len(), "{number}");
                    out.push_str(std::str::from_utf8(&text).unwrap());
                    out.push_str(&part[number.len()..]);
                }
                _ => out.push_str(part),
            }
        }
    }
    out
}

#[test]
fn recorded_messages_are_printed_identically() {
    let mut count = 0;
    for (name, text) in [
        ("mesos.v1.scheduler.Event", include_str!("recorded/scheduler-events.jsonl")),
        ("mesos.v1.master.Event", include_str!("recorded/operator-events.jsonl")),
        ("mesos.v1.master.Response", include_str!("recorded/master-responses.jsonl")),
        ("mesos.v1.agent.Response", include_str!("recorded/agent-responses.jsonl")),
    ] {
        let transcode = Codec::named(name).transcode;
        for line in lines(text) {
            let bytes = transcode(Json, line.as_bytes(), Protobuf).unwrap();
            let back = transcode(Protobuf, &bytes, Json).unwrap();
            assert_eq!(String::from_utf8(back).unwrap(), with_our_numbers(line), "a {name}");
            count += 1;
        }
    }
    assert!(count > 65, "{count} lines");
}

#[test]
fn recorded_calls_are_parsed_completely() {
    let transcode = Codec::named("mesos.v1.scheduler.Call").transcode;
    for line in lines(include_str!("recorded/scheduler-calls.jsonl")) {
        let printed = transcode(Json, line.as_bytes(), Json).unwrap();
        let sent = serde_json::from_str(line).unwrap();
        let printed = serde_json::from_slice(&printed).unwrap();
        assert_contains(&printed, &sent, line);
    }
}

/// Checks that everything that was sent is printed. Numbers may have another format, and defaults may be added.
fn assert_contains(printed: &serde_json::Value, sent: &serde_json::Value, line: &str) {
    use serde_json::Value::{Array, Number, Object};
    match (printed, sent) {
        (Object(printed), Object(sent)) => {
            for (name, value) in sent.iter().filter(|(_, value)| **value != Array(vec![])) {
                assert_contains(
                    printed.get(name).unwrap_or_else(|| panic!("{name} is missing in {line}")),
                    value,
                    line,
                );
            }
        }
        (Array(printed), Array(sent)) => {
            assert_eq!(printed.len(), sent.len(), "{line}");
            printed.iter().zip(sent).for_each(|(printed, sent)| assert_contains(printed, sent, line));
        }
        (Number(printed), Number(sent)) => assert_eq!(printed.as_f64(), sent.as_f64(), "{line}"),
        _ => assert_eq!(printed, sent, "{line}"),
    }
}
