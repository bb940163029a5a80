//! Unusual forms that are accepted, and the format of printed values.

use bytes::Bytes;

use super::Codec;
use crate::Format::{Json, Protobuf};
use crate::v1::framework_info::capability::Type as Capability;
use crate::v1::scheduler::{Call, call};
use crate::v1::{DurationInfo, FrameworkInfo, IpStatistics, ResourceStatistics, master};
use crate::{decode, encode};

/// Parses a JSON message, and compares what is printed.
#[track_caller]
fn assert_printed(name: &str, body: &str, expected: &str) {
    let printed = (Codec::named(name).transcode)(Json, body.as_bytes(), Json).unwrap();
    assert_eq!(String::from_utf8(printed).unwrap(), expected, "{body}");
}

#[test]
fn json_is_parsed_like_mesos() {
    let call = "mesos.v1.scheduler.Call";
    // Unknown names are ignored, null means not set, and the last of two members counts.
    assert_printed(
        call,
        r#" { "bogus" : [ { } , -0.5e3 , "\"" ] , "type" : "KILL" , "kill" : null } "#,
        r#"{"type":"KILL"}"#,
    );
    assert_printed(
        call,
        r#"{"type":"KILL","framework_id":{"value":"a"},"type":"REVIVE"}"#,
        r#"{"framework_id":{"value":"a"},"type":"REVIVE"}"#,
    );
    assert_printed(call, r#"{"type":"KILL","type":null}"#, "{}");
    assert_printed(
        call,
        r#"{"revive":{"roles":["a"]},"revive":{"roles":["b"]}}"#,
        r#"{"revive":{"roles":["b"]}}"#,
    );
    // A single value is a list of one, null is no element, and nested lists are flattened.
    assert_printed(call, r#"{"revive":{"roles":"a"}}"#, r#"{"revive":{"roles":["a"]}}"#);
    assert_printed(call, r#"{"revive":{"roles":["a",null,["b",[]]]}}"#, r#"{"revive":{"roles":["a","b"]}}"#);
    assert_printed(call, r#"{"revive":{"roles":[]}}"#, r#"{"revive":{}}"#);
    // Unknown names of enum values mean not set.
    assert_printed(call, r#"{"type":"NO_SUCH_CALL"}"#, "{}");
    assert_printed(
        "mesos.v1.CSIPluginContainerInfo",
        r#"{"services":["NODE_SERVICE","NO_SUCH","CONTROLLER_SERVICE"]}"#,
        r#"{"services":["NODE_SERVICE","CONTROLLER_SERVICE"]}"#,
    );
    // Escapes, also in names.
    assert_printed(
        call,
        r#"{"t\u0079pe":"KILL","framework_id":{"value":"\ud83d\ude00\/\b\f\n\r\t\u001f\u007f\\\""}}"#,
        "{\"framework_id\":{\"value\":\"😀/\\b\\f\\n\\r\\t\\u001F\u{7f}\\\\\\\"\"},\"type\":\"KILL\"}",
    );
    // The last member of a oneof counts.
    assert_printed(
        "mesos.v1.scheduler.AttributeConstraint.Selector",
        r#"{"attribute_name":"a","pseudoattribute_type":"ZONE"}"#,
        r#"{"pseudoattribute_type":"ZONE"}"#,
    );
}

#[test]
fn numbers_are_parsed_like_mesos() {
    let duration = "mesos.v1.DurationInfo";
    for (given, expected) in [
        ("5000000000", "5000000000"),
        ("5e9", "5000000000"),
        ("5000000000.75", "5000000000"),
        ("\"5000000000\"", "5000000000"),
        ("\" -7 \"", "-7"),
        ("9223372036854775807", "9223372036854775807"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("007", "7"),
    ] {
        assert_printed(
            duration,
            &format!(r#"{{"nanoseconds":{given}}}"#),
            &format!(r#"{{"nanoseconds":{expected}}}"#),
        );
    }
    for too_large in ["1e30", "-1e30", "18446744073709551616", "\"NaN\"", "1e999"] {
        let body = format!(r#"{{"nanoseconds":{too_large}}}"#);
        let error = decode::<DurationInfo>(Json, body.as_bytes()).unwrap_err();
        assert_eq!(error.reason(), "The JSON number for field 'nanoseconds' is out of range", "{body}");
    }
    assert_printed(
        "mesos.v1.Value.Range",
        r#"{"begin":18446744073709551615,"end":"1"}"#,
        r#"{"begin":18446744073709551615,"end":1}"#,
    );
    // Some clients send addresses as signed numbers.
    assert_printed(
        "mesos.v1.MasterInfo",
        r#"{"id":"m","ip":-1062731520,"port":1}"#,
        r#"{"id":"m","ip":3232235776,"port":1}"#,
    );
    for (given, expected) in [
        ("64", "64.0"),
        ("-0.0", "-0.0"),
        ("\"0.5\"", "0.5"),
        ("\"Infinity\"", "\"Infinity\""),
        ("\"-Infinity\"", "\"-Infinity\""),
        ("\"NaN\"", "\"NaN\""),
        ("1e999", "\"Infinity\""),
        ("-.5", "-0.5"),
    ] {
        assert_printed(
            "mesos.v1.Value.Scalar",
            &format!(r#"{{"value":{given}}}"#),
            &format!(r#"{{"value":{expected}}}"#),
        );
    }
}

#[test]
fn floating_point_numbers_are_printed_like_mesos() {
    for (number, expected) in [
        (15.0, "15.0"),
        (0.0, "0.0"),
        (0.1, "0.1"),
        (1_795_199_959.246_962, "1795199959.246962"),
        (0.060_000_000_000_000_005, "0.060000000000000005"),
        (2_147_483_648.0, "2147483648.0"),
        (1e20, "100000000000000000000.0"),
        (1e21, "1e21"),
        (1e30, "1e30"),
        (1.5e300, "1.5e300"),
        (1e-6, "0.000001"),
        (1.25e-7, "1.25e-7"),
        (-2.5, "-2.5"),
        (f64::MAX, "1.7976931348623157e308"),
    ] {
        let mut out = Vec::new();
        crate::json::print::double(number, &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}

#[test]
fn bytes_are_base64() {
    let data =
        |text: &str| decode::<call::Message>(Json, message(text).as_bytes()).map(|message| message.data);
    fn message(text: &str) -> String {
        format!(r#"{{"agent_id":{{"value":"a"}},"executor_id":{{"value":"e"}},"data":"{text}"}}"#)
    }
    for (text, expected) in [("", ""), ("Zg==", "f"), ("Zm8=", "fo"), ("Zm9v", "foo"), ("Zm9vYg==", "foob")] {
        assert_eq!(data(text), Ok(Bytes::from_static(expected.as_bytes())), "{text}");
        let printed =
            (Codec::named("mesos.v1.scheduler.Call.Message").transcode)(Json, message(text).as_bytes(), Json);
        assert_eq!(String::from_utf8(printed.unwrap()).unwrap(), message(text));
    }
    assert_eq!(data("Zm8"), Ok(Bytes::from_static(b"fo")));
    assert_eq!(data("Z m\\n8="), Ok(Bytes::from_static(b"fo")));
    assert_eq!(data("-_8="), Err(decode::<call::Message>(Json, message("-").as_bytes()).unwrap_err()));
}

#[test]
fn defaults_are_printed_unless_deprecated() {
    let framework = FrameworkInfo { user: "u".into(), name: "n".into(), ..FrameworkInfo::default() };
    let printed = encode(Json, &framework);
    // `role` has a default too, but is deprecated.
    assert_eq!(printed, br#"{"user":"u","name":"n","failover_timeout":0.0,"checkpoint":false}"#);
    assert_printed("mesos.v1.Filters", "{}", r#"{"refuse_seconds":5.0}"#);
    assert_printed("mesos.v1.CommandInfo", r#"{"value":"x"}"#, r#"{"shell":true,"value":"x"}"#);
    assert_printed("mesos.v1.Image", r#"{"type":"APPC"}"#, r#"{"type":"APPC","cached":true}"#);
    assert_printed("mesos.v1.HealthCheck.TCPCheckInfo", r#"{"port":1}"#, r#"{"protocol":"IPv4","port":1}"#);
    // Empty lists are not printed, except in responses that Mesos writes by hand.
    assert_printed("mesos.v1.scheduler.Event.Offers", "{}", "{}");
    assert_printed("mesos.v1.master.Response.GetExecutors", "{}", r#"{"executors":[]}"#);
}

#[test]
fn fields_have_the_names_of_the_schema() {
    let statistics = IpStatistics { default_ttl: Some(64), ..IpStatistics::default() };
    assert_eq!(encode(Json, &statistics), br#"{"DefaultTTL":64}"#);
    assert_printed("mesos.v1.IpStatistics", r#"{"DefaultTTL":64,"default_ttl":1}"#, r#"{"DefaultTTL":64}"#);
    let usage = ResourceStatistics { timestamp: 1.5, mem_rss_bytes: Some(1 << 40), ..Default::default() };
    assert_eq!(encode(Json, &usage), br#"{"timestamp":1.5,"mem_rss_bytes":1099511627776}"#);
}

#[test]
fn the_maximum_grace_period_of_a_drain_is_in_seconds() {
    let body = br#"{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"a"},"max_grace_period":{"seconds":10}}}"#;
    let drain = decode::<master::Call>(Json, body).unwrap().drain_agent.unwrap();
    assert_eq!(drain.max_grace_period.unwrap().seconds, Some(10));
}

#[test]
fn protobuf_is_decoded_as_proto2() {
    // Unknown enum values mean not set. prost alone would set them.
    let call = decode::<Call>(Protobuf, &[0x10, 99]).unwrap();
    assert_eq!(call, Call::default());
    let framework = [10, 1, b'u', 18, 1, b'n', 82, 2, 8, 99, 82, 2, 8, 6];
    let capabilities = decode::<FrameworkInfo>(Protobuf, &framework).unwrap().capabilities;
    let types: Vec<_> = capabilities.iter().map(|capability| capability.r#type).collect();
    assert_eq!(types, [None, Some(Capability::MultiRole as i32)]);
    // In a required field, they mean missing.
    let scalar = |number: u8| [10, 1, b'a', 16, number];
    assert!((Codec::named("mesos.v1.Resource").transcode)(Protobuf, &scalar(0), Json).is_ok());
    assert!((Codec::named("mesos.v1.Resource").transcode)(Protobuf, &scalar(9), Json).is_err());
    // In a packed list, the known values remain.
    let services =
        (Codec::named("mesos.v1.CSIPluginContainerInfo").transcode)(Protobuf, &[10, 3, 2, 99, 1], Json);
    assert_eq!(services.unwrap(), br#"{"services":["NODE_SERVICE","CONTROLLER_SERVICE"]}"#);
    // Two pieces of a message are merged. Each of them lacks required fields.
    let user = [10, 3, 10, 1, b'u'];
    let name = [10, 3, 18, 1, b'n'];
    let pieces = [&[0x1a, 5][..], &user, &[0x1a, 5], &name].concat();
    let framework = decode::<Call>(Protobuf, &pieces).unwrap().subscribe.unwrap().framework_info;
    assert_eq!((framework.user.as_str(), framework.name.as_str()), ("u", "n"));
    // Fields with another wire type are unknown.
    assert_eq!(decode::<Call>(Protobuf, &[0x12, 1, b'x']), Ok(Call::default()));
    // Text must be UTF-8.
    assert!(decode::<Call>(Protobuf, &[10, 3, 10, 1, 0xff]).is_err());
    assert!(decode::<Call>(Json, b"{\"framework_id\":{\"value\":\"\xff\"}}").is_err());
}
