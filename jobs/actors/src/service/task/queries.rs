//! Answers the queries of operators from the store, and converts actors to and from the lines of an export.
//!
//! A line has the state as JSON. If JSON cannot hold that state exactly, as with a number that is NaN, the line has
//! its stored bytes instead.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use libactor::codec::named;
use protocol::actor_store::{ACTOR_PREFIX, KeyRange, READ_BYTES, RangePage};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use super::http::is_same_secret;
use crate::ActorTypes;
use crate::owner::blocking;
use crate::service::core::StoreFailure;
use crate::service::limits::{
    ENTRY_OVERHEAD, MAX_NAME_BYTES, MAX_STATE_BYTES, MAX_STORED_MESSAGE_BYTES, MAX_TURN_BYTES, OPERATOR_PAGE,
};
use crate::service::messages::{
    ActorImage, ActorPage, OTHER_REMINDERS, OperatorToken, QueryAnswer, QueryFailure, QuerySubject, Refusal,
    RefusalKind, ReminderImage, StateQuery,
};
use crate::service::operator::{FailingMessage, StoredActor};
use crate::service::records::{
    ActorAddress, ActorRecord, ClusterTime, EncodedMessage, InboxSlot, MESSAGE_PREFIX, MessageId,
    StoredContent, StoredMessage, TrialStage, encode_record,
};
use crate::service::store::{MastersStore, StateStore};
use crate::service::types::{KeyedType, StateCodec, ValueCheck};

/// Number of times that an export reads an actor whose reminders change meanwhile.
const MAX_READINGS: usize = 5;

/// One line of an export.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportLine {
    #[serde(rename = "type")]
    type_name: String,
    key: String,
    /// Only the actor's type can write or read this field.
    #[serde(rename = "state", default, deserialize_with = "is_present", skip_serializing)]
    has_json_state: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encoded_state: Option<HexBytes>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reminders: Vec<ExportedReminder>,
}

fn is_present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    IgnoredAny::deserialize(deserializer).map(|_| true)
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedReminder {
    name: String,
    due_ms: u64,
    message: String,
    encoded_message: HexBytes,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct HexBytes(Bytes);

#[derive(Debug, thiserror::Error)]
#[error("expected pairs of hexadecimal digits")]
struct InvalidHex;

impl From<HexBytes> for String {
    fn from(HexBytes(bytes): HexBytes) -> Self {
        let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
    }
}

impl TryFrom<String> for HexBytes {
    type Error = InvalidHex;

    fn try_from(text: String) -> Result<Self, InvalidHex> {
        let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return Err(InvalidHex) };
        let digit = |byte: u8| char::from(byte).to_digit(16);
        let bytes = pairs.iter().map(|[high, low]| Some((digit(*high)? * 16 + digit(*low)?) as u8));
        bytes.collect::<Option<Bytes>>().map(Self).ok_or(InvalidHex)
    }
}

fn refused(kind: RefusalKind, reason: impl ToString) -> QueryFailure {
    QueryFailure::Refused(Refusal::new(kind, reason))
}

impl From<StoreFailure> for QueryFailure {
    fn from(failure: StoreFailure) -> Self {
        Self::Unavailable(failure.0)
    }
}

fn durable_type(types: &ActorTypes, name: &str) -> Result<(KeyedType, StateCodec), QueryFailure> {
    types.named(name).and_then(|known| Some((*known, known.codec?))).ok_or_else(|| {
        let names =
            Vec::from_iter(types.keyed.iter().filter(|known| known.codec.is_some()).map(|known| known.name));
        let reason = format!("the service has no durable type '{name:.100}'; it has [{}]", names.join(", "));
        refused(RefusalKind::UnknownType, reason)
    })
}

fn write_line(actor: &ActorAddress, image: ActorImage, codec: StateCodec) -> String {
    let json =
        image.state.as_ref().and_then(|state| (codec.to_json)(state).ok()).filter(|json| json.is_exact);
    let exported = |reminder: ReminderImage| ExportedReminder {
        name: reminder.name,
        due_ms: reminder.due.0,
        message: reminder.message.name,
        encoded_message: HexBytes(reminder.message.body),
    };
    let line = ExportLine {
        type_name: actor.type_name.to_string(),
        key: actor.key.to_string(),
        has_json_state: json.is_some(),
        encoded_state: image.state.filter(|_| json.is_none()).map(HexBytes),
        reminders: image.reminders.into_iter().map(exported).collect(),
    };
    let mut text = serde_json::to_string(&line).expect("a line must have a JSON form");
    if let Some(json) = json {
        text.insert_str(text.len() - 1, &format!(r#","state":{}"#, json.text));
    }
    text
}

fn read_line(text: &str, types: &ActorTypes) -> Result<(ActorAddress, ActorImage), QueryFailure> {
    let line: ExportLine = serde_json::from_slice(text.as_bytes())
        .map_err(|error| refused(RefusalKind::Invalid, format!("the line is no exported actor: {error}")))?;
    let (keyed, codec) = durable_type(types, &line.type_name)?;
    let actor = ActorAddress::new(keyed.name, &line.key);
    actor.validate().map_err(|invalid| refused(RefusalKind::Invalid, invalid))?;
    let invalid = |reason: &dyn std::fmt::Display| {
        refused(RefusalKind::Invalid, format!("cannot import {actor}: {reason}"))
    };
    let state = match (line.has_json_state, line.encoded_state) {
        (true, Some(_)) => return Err(invalid(&"the line has both 'state' and 'encoded_state'")),
        (true, None) => Some((codec.from_line)(text).map_err(|error| invalid(&error))?),
        (false, encoded) => encoded.map(|HexBytes(state)| state),
    };
    if let Some(state) = &state {
        if state.len() > MAX_STATE_BYTES {
            return Err(invalid(&format_args!("its state has more than {MAX_STATE_BYTES} bytes")));
        }
        (codec.verify)(state, ValueCheck::Conversion).map_err(|error| invalid(&error))?;
    }
    let mut reminders = Vec::new();
    for ExportedReminder { name, due_ms, message, encoded_message: HexBytes(body) } in line.reminders {
        if name.len() > MAX_NAME_BYTES || body.len() > MAX_STORED_MESSAGE_BYTES {
            return Err(invalid(&"the name or the message of a reminder is too large"));
        }
        let message = EncodedMessage { name: message, body };
        (keyed.verify_message)(&message, ValueCheck::Conversion)
            .map_err(|error| invalid(&format_args!("its reminder '{name}' does not fit: {error}")))?;
        reminders.push(ReminderImage { name, due: ClusterTime(due_ms), message });
    }
    Ok((actor, ActorImage { state, reminders }))
}

/// Reports whether one turn can replace an actor's reminders with those of an export.
fn fits_one_turn(actor: &ActorAddress, image: &ActorImage) -> bool {
    let bytes_of = |reminder: &ReminderImage| {
        let latest = ClusterTime(u64::MAX);
        let stored = StoredMessage {
            slot: InboxSlot { due: latest, id: MessageId { stamp: u64::MAX, origin: u64::MAX } },
            to: actor.clone(),
            content: StoredContent::Reminder {
                name: reminder.name.clone(),
                message: reminder.message.clone(),
            },
            sent_at: latest,
            failures: 0,
            trial: None,
        };
        // The turn also removes the earlier reminder with this name.
        2 * ENTRY_OVERHEAD + encode_record(&stored).len()
    };
    image.reminders.iter().map(bytes_of).sum::<usize>() <= MAX_TURN_BYTES
}

/// Makes the comparisons of an import without `replaces` that its turn cannot make, because that has neither the types nor the
/// messages of the reminders. A state that equals the stored one gets the stored bytes.
fn reconcile(
    actor: &ActorAddress,
    mut image: ActorImage,
    stored: ActorImage,
    codec: StateCodec,
) -> Result<ActorImage, QueryFailure> {
    let is_changed = |old: &ReminderImage| {
        image.reminders.iter().any(|new| new.name == old.name && new.message != old.message)
    };
    if stored.reminders.iter().any(is_changed) {
        return Err(refused(RefusalKind::Invalid, format!("{actor} {OTHER_REMINDERS}")));
    }
    if let Some(new) = &mut image.state
        && let Some(old) = stored.state
        && (codec.is_same)(new, &old)
    {
        *new = old;
    }
    Ok(image)
}

/// Selects a page of the keys in a directory, whose name ends with a slash.
fn page_range(directory: &str, start: Option<String>) -> KeyRange {
    let first = start.filter(|start| start.starts_with(directory)).unwrap_or_else(|| directory.to_owned());
    // The digit follows the slash. `KeyRange::with_prefix` would miss the keys that start with the last character of Unicode.
    KeyRange { first, last: format!("{}0", directory.trim_end_matches('/')), limit: OPERATOR_PAGE }
}

/// Reports whether a record has only receipts.
fn is_vacant(record: &ActorRecord) -> bool {
    record.state.is_none() && record.reminders.is_empty()
}

fn decode_record(actor: &ActorAddress, value: &[u8]) -> Result<ActorRecord, QueryFailure> {
    named::decode(value).map_err(|error| {
        let reason = format!("the record of {actor} is damaged, because {error}; delete that actor");
        refused(RefusalKind::UnreadableState, reason)
    })
}

pub(super) struct QueryServer {
    masters: MastersStore,
    state: Arc<dyn StateStore>,
    types: ActorTypes,
    /// The token does not change while the service runs.
    token: OnceLock<OperatorToken>,
}

impl QueryServer {
    pub(super) fn new(masters: MastersStore, state: Arc<dyn StateStore>, types: ActorTypes) -> Self {
        Self { masters, state, types, token: OnceLock::new() }
    }

    /// Checks that a client may use the state. The tasks of the team's other services may only call the actors.
    pub(super) async fn admit(&self, token: &OperatorToken) -> Result<(), QueryFailure> {
        if self.token.get().is_none()
            && let Some(stored) = self.masters.operator_token().await.map_err(StoreFailure::from)?
        {
            self.token.get_or_init(|| stored);
        }
        if self.token.get().is_some_and(|own| is_same_secret(&own.0, &token.0)) {
            Ok(())
        } else {
            Err(refused(
                RefusalKind::Invalid,
                "the access to the stored state is not valid; request it again",
            ))
        }
    }

    pub(super) async fn answer(&self, query: StateQuery) -> Result<QueryAnswer, QueryFailure> {
        self.admit(&query.token).await?;
        match query.subject {
            QuerySubject::Actors { type_name, start, exports } => {
                self.actors(type_name, start, exports).await.map(QueryAnswer::Actors)
            }
            QuerySubject::State(actor) => self.state_of(&actor).await.map(QueryAnswer::State),
            QuerySubject::Existence(actor) => self.exists(&actor).await.map(QueryAnswer::Existence),
            QuerySubject::FailingMessages { start } => self.failing_messages(start).await,
            QuerySubject::Image { line, replaces } => self.image_in(line, replaces).await,
        }
    }

    async fn image_in(&self, line: String, replaces: bool) -> Result<QueryAnswer, QueryFailure> {
        let types = self.types.clone();
        let (actor, mut image) = blocking(move || read_line(&line, &types)).await?;
        if !replaces
            && let Some(value) = self.value(actor.store_key()).await?
            && let Some(stored) = self.image_of(&actor, value).await?
        {
            let (_, codec) = durable_type(&self.types, &actor.type_name)?;
            let actor = actor.clone();
            image = blocking(move || reconcile(&actor, image, stored, codec)).await?;
        }
        Ok(QueryAnswer::Image(actor, image))
    }

    async fn exists(&self, requested: &ActorAddress) -> Result<bool, QueryFailure> {
        if self.types.named(&requested.type_name).is_some_and(|known| known.codec.is_none()) {
            return Ok(true);
        }
        let (keyed, _) = durable_type(&self.types, &requested.type_name)?;
        let actor = ActorAddress::new(keyed.name, &requested.key);
        actor.validate().map_err(|invalid| refused(RefusalKind::Invalid, invalid))?;
        let Some(value) = self.value(actor.store_key()).await? else { return Ok(false) };
        // A damaged record or page must be open to deletion.
        Ok(named::decode::<ActorRecord>(&value)
            .map_or(true, |record| !is_vacant(&record) || !record.key_pages.is_empty()))
    }

    async fn read(&self, range: KeyRange) -> Result<RangePage, StoreFailure> {
        Ok(self.state.read(vec![range]).await?.pop().unwrap_or_default())
    }

    async fn value(&self, key: String) -> Result<Option<Bytes>, StoreFailure> {
        Ok(self.read(KeyRange::only(key)).await?.entries.pop().map(|entry| entry.value))
    }

    async fn actors(
        &self,
        type_name: Option<String>,
        start: Option<String>,
        exports: bool,
    ) -> Result<ActorPage, QueryFailure> {
        let directory = match type_name {
            Some(name) => format!("{ACTOR_PREFIX}{}/", durable_type(&self.types, &name)?.0.name),
            None => ACTOR_PREFIX.to_owned(),
        };
        let range = page_range(&directory, start);
        let read = self.read(range.clone()).await?;
        let mut page = ActorPage { next: range.after(&read).map(|rest| rest.first), ..ActorPage::default() };
        let mut bytes = 0;
        for entry in read.entries {
            if bytes >= READ_BYTES {
                page.next = Some(entry.key);
                break;
            }
            let Some(actor) = ActorAddress::from_store_key(&entry.key) else { continue };
            // The list shows a damaged record, so that it can be deleted.
            let record = named::decode::<ActorRecord>(&entry.value).ok();
            if record.as_ref().is_some_and(is_vacant) {
                continue;
            }
            let ActorRecord { state, reminders, .. } = record.unwrap_or_default();
            let listed = StoredActor {
                type_name: actor.type_name.to_string(),
                key: actor.key.to_string(),
                state_bytes: state.map_or(0, |state| state.len() as u64),
                reminders: reminders.into_keys().collect(),
            };
            if exports && let Some(image) = self.image_of(&actor, entry.value).await? {
                if !fits_one_turn(&actor, &image) {
                    page.oversized.push(listed.clone());
                }
                let (_, codec) = durable_type(&self.types, &actor.type_name)?;
                let line = blocking(move || write_line(&actor, image, codec)).await;
                bytes += line.len();
                page.lines.push(line);
            }
            page.actors.push(listed);
        }
        Ok(page)
    }

    /// Returns a state together with the reminders that belong to it, unless the actor is deleted meanwhile.
    async fn image_of(
        &self,
        actor: &ActorAddress,
        mut value: Bytes,
    ) -> Result<Option<ActorImage>, QueryFailure> {
        for _ in 0..MAX_READINGS {
            let record = decode_record(actor, &value)?;
            let mut reminders = Vec::new();
            for (name, slot) in &record.reminders {
                let stored = self.value(slot.store_key(actor.shard())).await?;
                let stored = stored.and_then(|stored| named::decode::<StoredMessage>(&stored).ok());
                let Some(message) = stored.as_ref().and_then(StoredMessage::message) else { break };
                reminders.push(ReminderImage { name: name.clone(), due: slot.due, message: message.clone() });
            }
            if reminders.len() == record.reminders.len() {
                return Ok(Some(ActorImage { state: record.state, reminders }));
            }
            let Some(newer) = self.value(actor.store_key()).await? else { return Ok(None) };
            value = newer;
        }
        Err(QueryFailure::Unavailable(format!("a reminder of {actor} keeps changing, or is damaged")))
    }

    async fn state_of(&self, requested: &ActorAddress) -> Result<Option<String>, QueryFailure> {
        let (keyed, codec) = durable_type(&self.types, &requested.type_name)?;
        let actor = ActorAddress::new(keyed.name, &requested.key);
        actor.validate().map_err(|invalid| refused(RefusalKind::Invalid, invalid))?;
        let Some(value) = self.value(actor.store_key()).await? else { return Ok(None) };
        let Some(state) = decode_record(&actor, &value)?.state else { return Ok(None) };
        match blocking(move || (codec.to_json)(&state)).await {
            Ok(json) => Ok(Some(json.text)),
            Err(error) => {
                let reason =
                    format!("the state of {actor} has no JSON form: {error}; an export has its bytes");
                Err(refused(RefusalKind::UnreadableState, reason))
            }
        }
    }

    async fn failing_messages(&self, start: Option<String>) -> Result<QueryAnswer, QueryFailure> {
        let range = page_range(MESSAGE_PREFIX, start);
        let page = self.read(range.clone()).await?;
        let next = range.after(&page).map(|rest| rest.first);
        let stored =
            page.entries.iter().filter_map(|entry| named::decode::<StoredMessage>(&entry.value).ok());
        let describe = |stored: StoredMessage| {
            let message = FailingMessage {
                id: stored.slot.id.to_string(),
                type_name: stored.to.type_name.to_string(),
                key: stored.to.key.to_string(),
                message: stored.message()?.name.clone(),
                failures: stored.failures,
                is_set_aside: stored
                    .trial
                    .is_some_and(|trial| matches!(trial.stage, TrialStage::SetAside { .. })),
            };
            Some((message, stored.slot))
        };
        let messages = stored.filter(|stored| stored.failures > 0).filter_map(describe).collect();
        Ok(QueryAnswer::FailingMessages { messages, next })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use libactor::{actor, message};

    use super::*;

    #[message]
    #[derive(Default)]
    struct Board {
        score: u128,
        ratio: Option<f64>,
        cells: BTreeMap<u8, String>,
    }

    #[message]
    struct Bonus(u128);

    #[actor]
    impl Board {
        fn bonus(&mut self, Bonus(points): Bonus) {
            self.score += points;
        }
    }

    fn types() -> ActorTypes {
        ActorTypes::new().durable::<Board>().stored_as::<Board>("Grid")
    }

    #[test]
    fn export_is_json_where_that_loses_nothing() {
        let actor = ActorAddress::new("Grid", "a\"b");
        let message = EncodedMessage { name: "Bonus".to_owned(), body: encode_record(&Bonus(1)) };
        let reminders = vec![ReminderImage { name: "daily".to_owned(), due: ClusterTime(7), message }];
        for (board, part) in [
            (
                Board { score: u128::MAX, ..Board::default() },
                r#""state":{"score":340282366920938463463374607431768211455,"#,
            ),
            (Board { ratio: Some(f64::NAN), ..Board::default() }, "encoded_state"),
            (Board { cells: [(1, "x".to_owned())].into(), ..Board::default() }, r#""cells":{"1":"x"}"#),
        ] {
            let image = ActorImage { state: Some(encode_record(&board)), reminders: reminders.clone() };
            let line = write_line(&actor, image.clone(), durable_type(&types(), "Board").unwrap().1);
            assert!(line.contains(part), "{line}");
            assert_eq!(read_line(&line, &types()).unwrap(), (actor.clone(), image));
        }
    }

    #[test]
    fn line_that_does_not_fit_is_refused_with_its_reason() {
        for (rest, reason) in [
            (r#""key":"a","sate":{}"#, "unknown field `sate`"),
            (r#""key":"a","state":{"score":1,"cells":{},"extra":1}"#, "unknown field `extra`"),
            (r#""key":"a","state":null"#, "cannot import Grid 'a'"),
            (r#""key":"a","encoded_state":"c1""#, "cannot import Grid 'a'"),
            (r#""key":"a","encoded_state":"é""#, "hexadecimal"),
            (r#""key":"""#, "1 to 256 bytes"),
            (
                r#""key":"a","reminders":[{"name":"r","due_ms":1,"message":"X","encoded_message":""}]"#,
                "no handler",
            ),
        ] {
            let error = read_line(&format!(r#"{{"type":"Board",{rest}}}"#), &types()).unwrap_err();
            assert!(error.to_string().contains(reason), "{rest}: {error}");
        }
        let error = read_line(r#"{"type":"Bord","key":"a"}"#, &types()).unwrap_err();
        assert_eq!(error.to_string(), "the service has no durable type 'Bord'; it has [Grid]");
    }

    #[message]
    #[derive(Default)]
    struct Shelf {
        items: HashMap<String, Vec<i8>>,
        total: u128,
        ratio: Option<f64>,
    }

    #[actor]
    impl Shelf {
        fn bonus(&mut self, Bonus(points): Bonus) {
            self.total += points;
        }
    }

    fn image_with_reminders(sizes: &[usize]) -> ActorImage {
        let reminder = |(number, size): (usize, &usize)| ReminderImage {
            name: number.to_string(),
            due: ClusterTime(7),
            message: EncodedMessage { name: "Bonus".to_owned(), body: vec![0; *size].into() },
        };
        ActorImage { state: None, reminders: sizes.iter().enumerate().map(reminder).collect() }
    }

    #[test]
    fn import_compares_the_values_of_states() {
        let types = ActorTypes::new().durable::<Shelf>();
        let (_, codec) = durable_type(&types, "Shelf").unwrap();
        let read = |list: &str, total: u128| {
            let items = Vec::from_iter((0..20).map(|key| format!(r#""{key}":{list}"#))).join(",");
            let state = format!(r#"{{"items":{{{items}}},"total":{total},"ratio":0.5}}"#);
            read_line(&format!(r#"{{"type":"Shelf","key":"a","state":{state}}}"#), &types).unwrap()
        };
        let (_, stored) = read("[1,-2]", u128::MAX);
        for (list, total, is_same) in
            [("[1,-2]", u128::MAX, true), ("[-2,1]", u128::MAX, false), ("[1,-2]", u128::MAX - 1, false)]
        {
            let (actor, image) = read(list, total);
            assert_eq!(
                reconcile(&actor, image, stored.clone(), codec).unwrap() == stored,
                is_same,
                "{list} {total}"
            );
        }
    }

    #[test]
    fn import_compares_the_messages_of_reminders() {
        let actor = ActorAddress::new("Grid", "a");
        let (_, codec) = durable_type(&types(), "Board").unwrap();
        let import =
            |size| reconcile(&actor, image_with_reminders(&[size]), image_with_reminders(&[1]), codec);
        assert!(import(1).is_ok());
        assert!(import(2).unwrap_err().to_string().contains("has other reminders"));
    }

    #[test]
    fn reminders_that_exceed_one_turn_are_recognized() {
        let actor = ActorAddress::new("Grid", "a");
        assert!(fits_one_turn(&actor, &image_with_reminders(&[190 << 10; 2])));
        assert!(!fits_one_turn(&actor, &image_with_reminders(&[192 << 10; 2])));
    }

    #[test]
    fn range_of_a_type_has_all_its_keys_and_no_others() {
        let range = page_range("a/Grid/", None);
        let contains = |key: &str| (range.first.as_str()..=range.last.as_str()).contains(&key);
        assert!(contains("a/Grid/ ") && contains("a/Grid/\u{10ffff}\u{10ffff}x"));
        assert!(!contains("a/Grid0/a") && !contains("a/Grid./a"));
    }
}
