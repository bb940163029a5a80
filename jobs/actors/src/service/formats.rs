//! The types of actor services that other versions of a program read.

use libactor::codec::FormatList;

use super::core::layout::Layout;
use super::messages::{
    AwaitedCall, BreakCycle, Call, CallOutcome, Inspect, PeerProbe, ProbeAnswer, QueryAnswer, QueryFailure,
    StateQuery, TaskCensus, TraceCall, Wake,
};
use super::records::{ActorRecord, KeyPage, ShardRecord, StoredMessage};
use super::store::VerifiedProgram;

/// Lists the messages and records of actor services, for the tests of compatibility. The records have named fields, as in JSON.
#[doc(hidden)]
pub fn formats(list: &mut impl FormatList) {
    list.message::<Call>("meseta.service.Call");
    list.message::<CallOutcome>("meseta.service.Call: reply");
    list.message::<PeerProbe>("meseta.service.Probe");
    list.message::<ProbeAnswer>("meseta.service.Probe: reply");
    list.message::<Wake>("meseta.service.Wake");
    list.message::<Inspect>("meseta.service.Inspect");
    list.message::<TaskCensus>("meseta.service.Inspect: reply");
    list.message::<TraceCall>("meseta.service.Trace");
    list.message::<Vec<AwaitedCall>>("meseta.service.Trace: reply");
    list.message::<BreakCycle>("meseta.service.BreakCycle");
    list.message::<StateQuery>("meseta.service.Query");
    list.message::<Result<QueryAnswer, QueryFailure>>("meseta.service.Query: reply");
    list.json::<KeyPage>("actor service: page of idempotency keys");
    list.json::<ActorRecord>("actor service: record of an actor");
    list.json::<ShardRecord>("actor service: record of a shard");
    list.json::<StoredMessage>("actor service: stored message");
    list.json::<Layout>("actor service: layout");
    list.json::<VerifiedProgram>("actor service: verified program");
}
