//! Derives the seeds in binary formats from seeds in JSON, so that they follow changes of the formats.

use std::fs;

use fuzz_harness::{SEPARATOR, TitledRecord, records};
use libactor::message_name;
use protocol::messages::SchedulerCall;
use protocol::wire::convert::libprocess::agents::{AgentReport, read_report};
use protocol::wire::convert::libprocess::schedulers;
use protocol::wire::convert::scheduler_call;
use protocol::wire::v1::{self, internal};
use protocol::wire::{self, Format, WireMessage};

use crate::{fuzz_path, names_in};

fn transcode<M: WireMessage>(json: &[u8]) -> Vec<u8> {
    wire::encode(Format::Protobuf, &wire::decode::<M>(Format::Json, json).unwrap())
}

/// Returns the body of a record as protobuf.
fn protobuf(record: &TitledRecord<'_>) -> Vec<u8> {
    let transcode = match record.title {
        "scheduler" | schedulers::CALL => transcode::<v1::scheduler::Call>,
        "master" => transcode::<v1::master::Call>,
        "executor" => transcode::<v1::executor::Call>,
        "agent" => transcode::<v1::agent::Call>,
        "LaunchTasksMessage" => transcode::<internal::LaunchTasksMessage>,
        "RegisterExecutorMessage" => transcode::<internal::RegisterExecutorMessage>,
        "ReregisterFrameworkMessage" => transcode::<internal::ReregisterFrameworkMessage>,
        "ReregisterSlaveMessage" => transcode::<internal::ReregisterSlaveMessage>,
        "RunTaskMessage" => transcode::<internal::RunTaskMessage>,
        "StatusUpdateMessage" => transcode::<internal::StatusUpdateMessage>,
        other => panic!("add the type of {other} here"),
    };
    transcode(record.body)
}

fn protobuf_seed(records: &[TitledRecord<'_>]) -> Vec<u8> {
    let encode = |record: &TitledRecord<'_>| [record.title.as_bytes(), b"\n", &protobuf(record)].concat();
    records.iter().map(encode).collect::<Vec<_>>().join(SEPARATOR)
}

/// Returns frames that clear the table of names, name the receiver and the type, and send the message.
fn message_frames<M: libactor::Message>(message: &M) -> Vec<Vec<u8>> {
    const NAME: &[u8] = &[0];
    const FORGET: &[u8] = &[1];
    const TELL_WITHOUT_SENDER: &[u8] = &[2, 0, 0, 1];
    let body = bincode::serde::encode_to_vec(message, bincode::config::standard()).unwrap();
    vec![
        FORGET.to_vec(),
        [NAME, b"inbox"].concat(),
        [NAME, message_name::<M>().unwrap().as_bytes()].concat(),
        [TELL_WITHOUT_SENDER, &body].concat(),
    ]
}

/// Returns the frames for the records that schedulers and agents send to a master.
fn frames_seed(records: &[TitledRecord<'_>]) -> Vec<u8> {
    let mut frames = Vec::new();
    for record in records {
        if record.title == "scheduler" {
            let (framework_id, call) =
                scheduler_call(wire::decode(Format::Json, record.body).unwrap()).unwrap();
            frames.extend(message_frames(&SchedulerCall { framework_id, call }));
        } else if let Ok(Some(AgentReport::Call(call, _))) = read_report(record.title, &protobuf(record)) {
            frames.extend(message_frames(&call));
        }
    }
    frames.join(SEPARATOR)
}

fn check_seed(target: &str, name: &str, expected: &[u8]) {
    let path = fuzz_path(&format!("corpus/{target}/{name}"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, expected).unwrap();
    }
    let is_current = fs::read(&path).is_ok_and(|seed| seed == expected);
    assert!(
        is_current,
        "{target}/{name} is out of date: run UPDATE_GOLDEN=1 cargo test-part meseta-fuzz-harness binary_seeds"
    );
}

#[test]
fn binary_seeds_have_the_current_formats() {
    for (directory, target) in
        [("corpus/calls_json", "calls_protobuf"), ("libprocess_json", "libprocess_messages")]
    {
        for name in names_in(directory).iter().filter(|name| name.starts_with("seed-")) {
            let json = fs::read(fuzz_path(&format!("{directory}/{name}"))).unwrap();
            let records: Vec<_> =
                records(&json).into_iter().map(|record| TitledRecord::parse(record).unwrap()).collect();
            check_seed(target, name, &protobuf_seed(&records));
            let frames = frames_seed(&records);
            if !frames.is_empty() {
                check_seed("frames", name, &frames);
            }
        }
    }
}
