//! Calls of schedulers in the unversioned schema, which drivers send over libprocess.

use crate::bytes::{Cursor, WireType, put_delimited};

/// An unversioned call after its conversion to v1.
#[derive(Debug)]
pub struct VersionedCall {
    /// The protobuf encoding of a `v1::scheduler::Call`.
    pub body: Vec<u8>,
    /// The second field of the unversioned `Subscribe`, which is the only difference between the two schemas.
    pub force: bool,
}

/// Converts an unversioned call to one of v1. Returns `None` if the bytes are not valid protobuf.
pub fn convert_unversioned_call(body: &[u8]) -> Option<VersionedCall> {
    const SUBSCRIBE: u32 = 3;
    let mut fields = Cursor::new(body);
    let mut call = Vec::with_capacity(body.len());
    let mut force = false;
    while !fields.is_at_end() {
        let start = fields.at;
        let field = fields.field().ok()?;
        if field.number != SUBSCRIBE {
            call.extend_from_slice(&body[start..fields.at]);
            continue;
        }
        let mut inner = Cursor::new(field.content);
        let mut subscribe = Vec::new();
        while !inner.is_at_end() {
            let field = inner.field().ok()?;
            match (field.number, field.wire_type) {
                (1, WireType::Delimited) => put_delimited(&mut subscribe, 1, field.content),
                (2, WireType::Varint) => force = field.value != 0,
                (3 | 4, WireType::Delimited) => {
                    put_delimited(&mut subscribe, field.number - 1, field.content)
                }
                _ => {}
            }
        }
        put_delimited(&mut call, SUBSCRIBE, &subscribe);
    }
    Some(VersionedCall { body: call, force })
}
