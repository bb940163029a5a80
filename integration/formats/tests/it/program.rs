//! The formats of the present program that later releases must read. Crates with private types list them in their `formats.rs`.

use libactor::codec::{self, CustomCodec, FormatList};
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, EnumDescriptorProto};
use protocol::container::{ProxyReport, ProxyRequest};
use protocol::messages::{Event, ExecutorCall, ExecutorEvent, SchedulerCall};
use protocol::store::{StoreRequest, StoreResult};
use protocol::wire::{decode_stored, encode_stored};
use registry::codec::{decode_operations, decode_state, encode_operations, encode_state};
use registry::{Operation, State};

use crate::recorder::FormatRecorder;
use crate::schema::{FormatKind, RecordedFormat, ValueShape};

pub(crate) const OPERATION: &str = "registry: operation";

/// The formats that the schedulers and executors of earlier releases receive.
pub(crate) const EVENTS_FOR_FRAMEWORKS: [&str; 2] = ["event for a scheduler", "event for an executor"];

pub(crate) fn record() -> FormatRecorder {
    let mut list = FormatRecorder::default();
    list.exploration.examples = serde_json::from_str(&crate::read("examples.json")).unwrap();
    shared_types(&mut list);
    libactor::formats(&mut list);
    accounting::formats(&mut list);
    containerizer::formats(&mut list);
    host_network::formats(&mut list);
    agent::formats(&mut list);
    daemon::formats(&mut list);
    executor::formats(&mut list);
    jobs::formats(&mut list);
    master::formats(&mut list);
    meseta_actors::service::formats(&mut list);
    registry::disk::formats(&mut list);
    registry_content(&mut list);
    protobuf_schemas(&mut list);
    list
}

fn shared_types(list: &mut FormatRecorder) {
    // `Resources` accepts only valid combinations, so it has examples, which do not show the structure of its items.
    list.json::<protocol::Resource>("resource in a record");
    list.custom("call of a scheduler", named::<SchedulerCall>());
    list.custom("call of an executor", named::<ExecutorCall>());
    list.custom(EVENTS_FOR_FRAMEWORKS[0], named::<Event>());
    list.custom(EVENTS_FOR_FRAMEWORKS[1], named::<ExecutorEvent>());
    list.message::<protocol::upload::ProgramRequest>("meseta.scheduler.Upload");
    list.message::<protocol::upload::ProgramReply>("meseta.scheduler.Upload: reply");
    list.message::<StoreRequest>("meseta.store.Request");
    list.message::<StoreResult>("meseta.store.Request: reply");
    list.json::<protocol::actor_store::ActorStoreAccess>("request for the state of an actor service");
    list.json::<protocol::actor_store::ActorStoreResponse>("response with the state of an actor service");
    list.json::<access::AccessPolicy>("registry: policy");
    list.json::<registry::AgentHosts>("registry: hosts");
    list.json::<api::masters::MasterStatus>("status of a master");
    list.json::<client::contexts::Contexts>("contexts of a user");
    list.json::<protocol::output::OutputPart>("part of a task's output");
    list.json::<protocol::directory::NetworkDirectory>("directory");
    list.json::<protocol::task_files::FilesOrder>("files: order");
    list.json::<protocol::task::TaskOrder>("order for a built-in executor");
    list.json::<protocol::task::ExecutorReport>("report about a running task");
    list.json::<ProxyRequest>("input of the proxy for Docker");
    list.json::<ProxyReport>("report of the proxy for Docker");
}

fn named<T: libactor::Message>() -> CustomCodec<T> {
    CustomCodec {
        encode: |message| codec::named::encode(message, usize::MAX).ok(),
        decode: |bytes| codec::named::decode(bytes).ok(),
    }
}

/// Encodes an entry of the log without the release of its writer.
fn encode_entry(operation: &Operation) -> Vec<u8> {
    let bytes = encode_operations(std::slice::from_ref(operation));
    encode_stored(&protocol::wire::registry::Entry { writer: None, ..decode_stored(&bytes).unwrap() })
}

fn registry_content(list: &mut FormatRecorder) {
    let decode = |bytes: &[u8]| Ok(decode_operations(bytes).map_err(|error| error.to_string())?.remove(0));
    list.trace(OPERATION, FormatKind::Custom, |operation| Ok(encode_entry(operation)), decode);
    // The snapshots are those before an operation removes something, and the last one.
    let mut state = State::default();
    let mut snapshots = Vec::new();
    for sample in &list.release.samples[OPERATION] {
        let before = encode_state(&state);
        state.apply(&decode(&FormatKind::Custom.bytes_of(sample)).unwrap());
        if encode_state(&state).len() < before.len() {
            snapshots.push(Ok(before));
        }
    }
    snapshots.push(Ok(encode_state(&state)));
    let format = RecordedFormat { kind: FormatKind::Custom, shape: ValueShape::Example };
    let rewrite = |bytes: &[u8]| Ok(encode_state(&decode_state(bytes).map_err(|error| error.to_string())?));
    list.add("registry: snapshot", format, snapshots, Box::new(rewrite));
}

/// Adds the schemas of the registry, and of Mesos's messages that travel within Meseta's.
fn protobuf_schemas(list: &mut FormatRecorder) {
    let directory = crate::directory().join("../../protocol/proto");
    for file in protox::compile(["registry.proto", "mesos.proto"], [directory]).unwrap().file {
        protobuf_types(list, &format!("protobuf {}", file.package()), &file.message_type, &file.enum_type);
    }
}

fn protobuf_types(
    list: &mut FormatRecorder,
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for one in enums {
        for value in &one.value {
            list.constant(&format!("{scope}.{}.{}", one.name(), value.name()), &value.number().to_string());
        }
    }
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        let required = message.field.iter().filter(|field| field.label() == Label::Required);
        let required: Vec<i32> = required.map(|field| field.number()).collect();
        list.constant(&name, &format!("requires {required:?}"));
        for field in &message.field {
            let kind =
                format!("{} {:?} {:?}{}", field.number(), field.label(), field.r#type(), field.type_name());
            list.constant(&format!("{name}.{}", field.name()), &kind);
        }
        protobuf_types(list, &name, &message.nested_type, &message.enum_type);
    }
}
