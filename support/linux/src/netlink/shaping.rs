//! Limits of bandwidth in the network namespace of the calling thread. Source: `linux/pkt_sched.h` and `linux/pkt_cls.h`.
//!
//! A token bucket delays the packets that an interface sends. The kernel cannot delay received packets, so a filter first
//! redirects them through an intermediate interface. All functions return the errors of the kernel.

use std::io;

use netlink_packet_core::{NLM_F_EXCL, NLM_F_REPLACE};

use super::{CREATE, DUMP, Family, attribute, field, find, message, nested, route, text};
use crate::rates::ShapedRates;

/// Start of the names of the intermediate interfaces.
pub const INTERMEDIATE_PREFIX: &str = "ifb-";

const RTM_NEWQDISC: u16 = 36;
const RTM_GETQDISC: u16 = 38;
const RTM_NEWTFILTER: u16 = 44;
const TC_H_ROOT: u32 = 0xffff_ffff;
const TC_H_INGRESS: u32 = 0xffff_fff1;
const TCA_KIND: u16 = 1;
const TCA_OPTIONS: u16 = 2;
const TCA_TBF_PARMS: u16 = 1;
const TCA_TBF_RATE64: u16 = 4;
const TCA_TBF_PRATE64: u16 = 5;
const TCA_TBF_BURST: u16 = 6;
const TCA_TBF_PBURST: u16 = 7;
const TCA_U32_SEL: u16 = 5;
const TCA_U32_ACT: u16 = 7;
const TCA_MIRRED_PARMS: u16 = 2;
const TCA_EGRESS_REDIR: u32 = 1;
const TC_ACT_STOLEN: u32 = 4;
const TC_U32_TERMINAL: u8 = 1;
const TC_LINKLAYER_ETHERNET: u8 = 1;
const ETH_P_ALL: u16 = 3;

/// Size of a `struct tcmsg`, in bytes.
const HEADER_BYTES: usize = 20;
/// Handle of the buckets for sent packets.
const SENDING: u32 = 1 << 16;
/// Handle of the buckets for received packets.
const RECEIVING: u32 = 2 << 16;
/// Handle of the queue that holds the filter.
const REDIRECTING: u32 = 0xffff << 16;
/// Minimum size of a bucket, in bytes. A packet that is larger than the bucket would never pass.
const MIN_BURST_BYTES: u64 = 72 << 10;

/// A limit of bandwidth in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenBucket {
    /// The sustained rate, which must not be 0.
    pub bytes_per_sec: u64,
    /// The amount that may pass faster after a pause. Raised to the amount of 10 ms, and to the largest packet.
    pub burst_bytes: u64,
    /// The highest rate during a burst. Absent for no limit.
    pub peak_bytes_per_sec: Option<u64>,
}

/// Sets or changes the limit of the packets that an interface sends.
pub fn limit_sending(interface: &str, bucket: TokenBucket) -> io::Result<()> {
    set_bucket(interface, SENDING, bucket)
}

/// Sets or changes the limit of the packets that an interface receives.
pub fn limit_receiving(interface: &str, bucket: TokenBucket) -> io::Result<()> {
    let intermediate = format!("{INTERMEDIATE_PREFIX}{interface}");
    route::add_intermediate(&intermediate)?;
    set_bucket(&intermediate, RECEIVING, bucket)?;
    let index = route::index(interface)?;
    let queue = [header(index, REDIRECTING, TC_H_INGRESS, 0), text(TCA_KIND, "ingress")];
    match super::request(Family::Route, &message(RTM_NEWQDISC, CREATE | NLM_F_EXCL, &queue)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => redirect(index, route::index(&intermediate)?),
    }
}

/// Returns the limits that this module has set.
pub fn rates() -> io::Result<ShapedRates> {
    const HANDLE_OFFSET: usize = 8;
    let mut rates = ShapedRates::default();
    super::query(Family::Route, &message(RTM_GETQDISC, DUMP, &[vec![0; HEADER_BYTES]]), |body| {
        match field(body, HANDLE_OFFSET).map(u32::from_ne_bytes) {
            Some(SENDING) => rates.sending = parse_rate(body),
            Some(RECEIVING) => rates.receiving = parse_rate(body),
            _ => {}
        }
        Ok(())
    })?;
    Ok(rates)
}

fn parse_rate(body: &[u8]) -> Option<u64> {
    const RATE_OFFSET: usize = 8;
    let options = find(body.get(HEADER_BYTES..)?, TCA_OPTIONS)?;
    if let Some(high_rate) = find(options, TCA_TBF_RATE64) {
        return field(high_rate, 0).map(u64::from_ne_bytes);
    }
    Some(u32::from_ne_bytes(field(find(options, TCA_TBF_PARMS)?, RATE_OFFSET)?).into())
}

/// Encodes a `struct tcmsg`.
fn header(index: u32, handle: u32, parent: u32, info: u32) -> Vec<u8> {
    [0, index, handle, parent, info].map(u32::to_ne_bytes).concat()
}

fn saturated(value: u64) -> [u8; 4] {
    u32::try_from(value).unwrap_or(u32::MAX).to_ne_bytes()
}

fn set_bucket(interface: &str, handle: u32, bucket: TokenBucket) -> io::Result<()> {
    let rate = bucket.bytes_per_sec;
    // The kernel rejects a peak that is not above the rate.
    let peak = bucket.peak_bytes_per_sec.map_or(0, |peak| peak.max(rate.saturating_add(1)));
    let least_burst = |rate: u64| MIN_BURST_BYTES.max(rate / 100);
    // Packets that would wait for more than 50 ms are dropped, unless TCP needs a longer queue to reach the rate.
    let queue_bytes = (rate / 20).max(4 * MIN_BURST_BYTES);
    // A `struct tc_tbf_qopt`, which starts with two `struct tc_ratespec`.
    let mut parameters = Vec::new();
    for one in [rate, peak] {
        parameters.extend([0, TC_LINKLAYER_ETHERNET, 0, 0, 0, 0, 0, 0]);
        parameters.extend(saturated(one));
    }
    parameters.extend(saturated(queue_bytes));
    parameters.extend([0; 8]);
    let options = [
        attribute(TCA_TBF_PARMS, &parameters),
        attribute(TCA_TBF_RATE64, &rate.to_ne_bytes()),
        attribute(TCA_TBF_BURST, &saturated(bucket.burst_bytes.max(least_burst(rate)))),
        attribute(TCA_TBF_PRATE64, &peak.to_ne_bytes()),
        attribute(TCA_TBF_PBURST, &saturated(least_burst(peak))),
    ];
    let parts = [
        header(route::index(interface)?, handle, TC_H_ROOT, 0),
        text(TCA_KIND, "tbf"),
        nested(TCA_OPTIONS, &options),
    ];
    super::request(Family::Route, &message(RTM_NEWQDISC, CREATE | NLM_F_REPLACE, &parts))
}

/// Passes all packets that one interface receives through another one.
fn redirect(from_index: u32, to_index: u32) -> io::Result<()> {
    // A `struct tc_u32_sel` without keys matches every packet.
    let mut selector = [0; 16];
    selector[0] = TC_U32_TERMINAL;
    // A `struct tc_mirred`.
    let target = [0, 0, TC_ACT_STOLEN, 0, 0, TCA_EGRESS_REDIR, to_index].map(u32::to_ne_bytes).concat();
    let action = [text(TCA_KIND, "mirred"), nested(TCA_OPTIONS, &[attribute(TCA_MIRRED_PARMS, &target)])];
    let options = [attribute(TCA_U32_SEL, &selector), nested(TCA_U32_ACT, &[nested(1, &action)])];
    let parts = [
        header(from_index, 0, REDIRECTING, ETH_P_ALL.to_be().into()),
        text(TCA_KIND, "u32"),
        nested(TCA_OPTIONS, &options),
    ];
    super::request(Family::Route, &message(RTM_NEWTFILTER, CREATE | NLM_F_EXCL, &parts))
}
