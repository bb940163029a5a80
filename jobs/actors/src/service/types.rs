//! The types of actors that a service runs, and the messages that it offers over HTTP.

use std::any::{Any, type_name};
use std::collections::BTreeMap;

use bytes::Bytes;
use libactor::codec::named::{self, NamedError};
use libactor::panics::{self, ContainedPanic};
use libactor::placement::MessageVisitor;
use libactor::{Behavior, Handles, Me, Message, Node, Request, SpawnError, message_name};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};

use super::conversion::{ConversionLoss, find_loss};
use super::core::ActorKind;
use super::limits::{MAX_CALL_BYTES, MAX_STATE_BYTES};
use super::records::{ActorAddress, EncodedMessage};
use crate::ActorTypes;
use crate::types::short_name;

/// Reason why a stored value is no value of a type, or would lose data as one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("{}", without_preamble(.0))]
    Invalid(#[from] NamedError),
    #[error("its deserialization has panicked: {0}")]
    Panicked(#[from] ContainedPanic),
    #[error(transparent)]
    Lossy(#[from] ConversionLoss),
}

fn without_preamble(error: &NamedError) -> String {
    if let NamedError::Deserialize(cause) = error { cause.to_string() } else { error.to_string() }
}

/// Reason why an actor cannot take a stored message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoredMessageError {
    #[error("it has no handler for that message")]
    Unknown,
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
}

/// Reason why a message, a reply or a state cannot be converted from or to JSON.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JsonConversionError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Named(#[from] NamedError),
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
    #[error(transparent)]
    Panicked(#[from] ContainedPanic),
}

/// Reason why an actor cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error(transparent)]
    Unreadable(DecodeError),
    #[error("panicked in `default`: {0}")]
    NoDefault(ContainedPanic),
    #[error("cannot start: {0}")]
    Spawn(SpawnError),
}

/// The place at which an actor starts. The calling thread must be that worker.
pub(crate) struct SpawnPlace<'a> {
    pub(crate) node: &'a Node,
    pub(crate) name: &'a str,
    pub(crate) worker: usize,
}

pub(crate) struct SpawnedActor {
    pub(crate) me: Me,
    /// The present encoding of the stored state. Absent if the next turn must store the state in any case.
    pub(crate) encoded: Option<Bytes>,
}

/// The extent to which a stored value is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueCheck {
    /// The value can be decoded with all its fields. This check runs for each change and each delivery.
    Fields,
    /// The value also retains its elements and digits. This slower check runs before a new version starts.
    Conversion,
}

/// The functions for the state of a durable type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateCodec {
    pub(crate) encode: fn(&dyn Any) -> Result<Bytes, NamedError>,
    pub(crate) encode_default: fn() -> Option<Bytes>,
    /// Returns the reason why a stored state cannot be read.
    pub(crate) verify: fn(&[u8], ValueCheck) -> Result<(), DecodeError>,
    /// Reports whether two encodings have the same value.
    pub(crate) is_same: fn(&[u8], &[u8]) -> bool,
    pub(crate) to_json: fn(&[u8]) -> Result<StateJson, JsonConversionError>,
    /// Encodes the field `state` of a JSON object.
    pub(crate) from_line: fn(&str) -> Result<Bytes, JsonConversionError>,
}

pub(crate) struct StateJson {
    pub(crate) text: String,
    /// Whether the state can be restored from the text.
    pub(crate) is_exact: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyedType {
    /// The name in the store.
    pub(crate) name: &'static str,
    /// The name of the Rust type, which callers use.
    pub(crate) short_name: &'static str,
    pub(crate) path: &'static str,
    pub(crate) spawn: fn(SpawnPlace<'_>, Option<&[u8]>) -> Result<SpawnedActor, StartError>,
    /// Returns the reason why a post or a reminder cannot be handled with all its fields.
    pub(crate) verify_message: fn(&EncodedMessage, ValueCheck) -> Result<(), StoredMessageError>,
    /// Absent for a type that lives only in memory.
    pub(crate) codec: Option<StateCodec>,
}

impl KeyedType {
    pub(crate) fn kind(&self) -> ActorKind {
        if self.codec.is_some() { ActorKind::Durable } else { ActorKind::InMemory }
    }
}

/// A request that a service accepts as JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HttpMessage {
    pub(crate) type_name: &'static str,
    pub(crate) name: &'static str,
    pub(crate) from_json: fn(&[u8]) -> Result<Bytes, JsonConversionError>,
    pub(crate) reply_to_json: fn(&[u8]) -> Result<Vec<u8>, JsonConversionError>,
}

impl ActorTypes {
    /// Adds a type of actors for a [service](crate::Program::deploy), whose state is stored after each message that changes it.
    ///
    /// A new actor starts with the `Default`. The state is stored under the name of the type, without its module, or under
    /// that of [`Self::stored_as`]. The type needs `#[message]`, or the traits of serde.
    ///
    /// # Panics
    /// The list has another such type with the same name.
    #[must_use]
    pub fn durable<A: Behavior + Message + Default>(self) -> Self {
        let codec = StateCodec {
            encode: |state| {
                encode_state(state.downcast_ref::<A>().expect("the state must have the actor's type"))
            },
            encode_default: || panics::contain(|| encode_state(&A::default())).ok()?.ok(),
            verify: verify_value::<A>,
            is_same: is_same_state::<A>,
            to_json: |stored| panics::contain(|| state_to_json::<A>(stored))?,
            from_line: |line| panics::contain(|| state_from_line::<A>(line))?,
        };
        self.with_keyed::<A>(spawn_durable::<A>, Some(codec))
    }

    /// Adds a type of actors for a [service](crate::Program::deploy) whose state lives only in memory, such as a cache.
    /// Such an actor starts with the `Default` again after it has been idle, has moved or has panicked.
    ///
    /// # Panics
    /// As [`Self::durable`].
    #[must_use]
    pub fn in_memory<A: Behavior + Default>(self) -> Self {
        self.with_keyed::<A>(|place, _| spawn(&place, default_state::<A>()?, None), None)
    }

    /// Stores the actors of a type under another name, so that the type can be renamed. Callers can use both names.
    ///
    /// # Panics
    /// The type was not added with [`Self::durable`] or [`Self::in_memory`] before, or the name is taken or not valid.
    #[must_use]
    pub fn stored_as<A: Behavior>(mut self, name: &'static str) -> Self {
        let type_name = short_name::<A>();
        if name != type_name {
            self.assert_is_free(name);
        }
        let Some(keyed) = self.keyed.iter_mut().find(|known| known.short_name == type_name) else {
            panic!("add `.durable::<{type_name}>()` before its name in the store");
        };
        keyed.name = name;
        self
    }

    /// Lets a service accept a request as JSON, at `POST /actors/TYPE/KEY/MESSAGE`. The service opens its HTTP port only if
    /// its [`Deployment`](crate::Deployment) says who may use it.
    ///
    /// # Panics
    /// The type was not added with [`Self::durable`] or [`Self::in_memory`] before.
    #[must_use]
    pub fn http<A: Handles<M>, M: Request>(mut self) -> Self {
        let type_name = short_name::<A>();
        assert!(
            self.named(type_name).is_some(),
            "add `.durable::<{type_name}>()` before its messages for HTTP"
        );
        self.http.push(HttpMessage {
            type_name,
            name: wire_name::<M>(),
            from_json: |json| panics::contain(|| message_from_json::<M>(json))?,
            reply_to_json: |bytes| panics::contain(|| reply_to_json::<M>(bytes))?,
        });
        self
    }

    fn with_keyed<A: Behavior>(
        mut self,
        spawn: fn(SpawnPlace<'_>, Option<&[u8]>) -> Result<SpawnedActor, StartError>,
        codec: Option<StateCodec>,
    ) -> Self {
        // Conflicting handlers cause their panic here, rather than in a task.
        A::mailbox_capacity();
        let name = short_name::<A>();
        self.assert_is_free(name);
        self.keyed.push(KeyedType {
            name,
            short_name: name,
            path: type_name::<A>(),
            spawn,
            verify_message: verify_message::<A>,
            codec,
        });
        self
    }

    fn assert_is_free(&self, name: &str) {
        assert!(self.named(name).is_none(), "two types of actors have the name {name}; rename one");
        if let Err(invalid) = ActorAddress::new(name, "key").validate() {
            panic!("{name}: {invalid}");
        }
    }

    /// Returns the type that has this name in the store or in the program.
    pub(crate) fn named(&self, name: &str) -> Option<&KeyedType> {
        self.keyed.iter().find(|known| known.name == name || known.short_name == name)
    }

    /// Describes the types of a service. A program may select them by a variable, a file or a secret.
    pub(crate) fn describe_keyed(&self) -> String {
        let describe = |known: &KeyedType| format!("{} {} {:?}", known.path, known.name, known.kind());
        let mut descriptions = Vec::from_iter(self.keyed.iter().map(describe));
        descriptions.sort();
        descriptions.join(", ")
    }

    /// Returns the type that has this name in the store.
    pub(crate) fn keyed(&self, name: &str) -> Option<&KeyedType> {
        self.keyed.iter().find(|known| known.name == name)
    }
}

pub(crate) fn wire_name<M: Message>() -> &'static str {
    message_name::<M>().unwrap_or_else(|| panic!("{} needs the attribute `#[message]`", type_name::<M>()))
}

/// A value that was decoded without ignoring any field.
struct StrictValue<T>(T);

impl<'de, T: DeserializeOwned> Deserialize<'de> for StrictValue<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut unknown = None;
        let value = serde_ignored::deserialize(deserializer, |path| {
            unknown.get_or_insert_with(|| path.to_string());
        })?;
        match unknown {
            Some(path) => Err(D::Error::custom(format!("unknown field `{path}`"))),
            None => Ok(Self(value)),
        }
    }
}

/// A value whose errors name the field. That costs an allocation for each field.
struct LocatedValue<T>(T);

impl<'de, T: DeserializeOwned> Deserialize<'de> for LocatedValue<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        serde_path_to_error::deserialize(deserializer).map(Self).map_err(D::Error::custom)
    }
}

fn encode_state<A: Message>(state: &A) -> Result<Bytes, NamedError> {
    named::encode(state, MAX_STATE_BYTES).map(Bytes::from)
}

/// Refuses a value with an unknown field, because the next commit would lose that field.
pub(super) fn decode_strictly<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let StrictValue(value) = panics::contain(|| named::decode(bytes))??;
    Ok(value)
}

fn verify_value<T: Message>(stored: &[u8], check: ValueCheck) -> Result<(), DecodeError> {
    if check == ValueCheck::Fields {
        return decode_strictly::<T>(stored).map(drop);
    }
    let LocatedValue::<T>(value) = decode_strictly(stored)?;
    // A type may read a variant that it no longer writes. The commit refuses a state that still has such a variant.
    let Ok(Ok(converted)) = panics::contain(|| named::encode(&value, usize::MAX)) else { return Ok(()) };
    match panics::contain(|| find_loss(stored, &value, &converted))?? {
        Some(loss) => Err(loss.into()),
        None => Ok(()),
    }
}

/// Decodes a message as the type that has its name.
struct MessageCheck<'a> {
    message: &'a EncodedMessage,
    extent: ValueCheck,
    result: Option<Result<(), DecodeError>>,
}

impl MessageVisitor for MessageCheck<'_> {
    fn visit<M: Message>(&mut self) {
        if message_name::<M>() == Some(self.message.name.as_str()) {
            self.result = Some(verify_value::<M>(&self.message.body, self.extent));
        }
    }
}

fn verify_message<A: Behavior>(
    message: &EncodedMessage,
    extent: ValueCheck,
) -> Result<(), StoredMessageError> {
    let mut check = MessageCheck { message, extent, result: None };
    A::visit_messages(&mut check);
    match check.result {
        Some(result) => Ok(result?),
        // The type of a handler that `install` adds by hand is not known.
        None if A::accepts_encoded(&message.name) => Ok(()),
        None => Err(StoredMessageError::Unknown),
    }
}

fn message_from_json<M: Message>(json: &[u8]) -> Result<Bytes, JsonConversionError> {
    let parse = |json: &[u8]| serde_json::from_slice::<StrictValue<M>>(json);
    let is_blank = json.trim_ascii().is_empty();
    let is_empty_object = || json.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}");
    // Serde writes a message without fields as `null` or as `{}`, depending on its declaration.
    let StrictValue(message) = if size_of::<M>() == 0 && (is_blank || is_empty_object()) {
        parse(b"null").or_else(|_| parse(b"{}"))?
    } else {
        parse(json)?
    };
    Ok(named::encode(&message, MAX_CALL_BYTES)?.into())
}

fn reply_to_json<M: Request>(bytes: &[u8]) -> Result<Vec<u8>, JsonConversionError> {
    Ok(serde_json::to_vec(&named::decode::<M::Reply>(bytes)?)?)
}

/// Makes two encodings comparable although their maps have different orders.
fn sorted(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes.sort_unstable();
    bytes
}

/// A decoded value of any type, whose maps have no order. A set cannot be told from a list, so its order counts.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(untagged)]
enum UntypedValue {
    Unit,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(FloatBits),
    Text(String),
    List(Vec<Self>),
    Map(BTreeMap<Self, Self>),
    Bytes(Bytes),
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "f64")]
struct FloatBits(u64);

impl From<f64> for FloatBits {
    fn from(number: f64) -> Self {
        Self(number.to_bits())
    }
}

fn is_same_state<A: Message>(one: &[u8], other: &[u8]) -> bool {
    // The type adds the fields that an earlier version has not stored.
    let value_of = |stored: &[u8]| -> Option<UntypedValue> {
        let state = decode_strictly::<A>(stored).ok()?;
        let encoded = panics::contain(|| encode_state(&state)).ok()?.ok()?;
        named::decode(&encoded).ok()
    };
    one == other || value_of(one).is_some_and(|value| Some(value) == value_of(other))
}

fn state_to_json<A: Message>(stored: &[u8]) -> Result<StateJson, JsonConversionError> {
    let state = decode_strictly::<A>(stored)?;
    let text = serde_json::to_string(&state)?;
    let encoded = encode_state(&state)?;
    let restored = state_from_line::<A>(&format!(r#"{{"state":{text}}}"#));
    Ok(StateJson { is_exact: restored.is_ok_and(|restored| sorted(&restored) == sorted(&encoded)), text })
}

fn state_from_line<A: Message>(line: &str) -> Result<Bytes, JsonConversionError> {
    #[derive(Deserialize)]
    struct StateField<T> {
        state: T,
    }
    let StateField { state: StrictValue::<A>(state) } = serde_json::from_slice(line.as_bytes())?;
    Ok(encode_state(&state)?)
}

fn default_state<A: Default>() -> Result<A, StartError> {
    panics::contain(A::default).map_err(StartError::NoDefault)
}

fn spawn_durable<A: Behavior + Message + Default>(
    place: SpawnPlace<'_>,
    stored: Option<&[u8]>,
) -> Result<SpawnedActor, StartError> {
    let Some(stored) = stored else { return spawn(&place, default_state::<A>()?, None) };
    let state = decode_strictly::<A>(stored).map_err(StartError::Unreadable)?;
    let encode = |state: &A| panics::contain(|| encode_state(state)).ok()?.ok();
    // A new field may have a random default, which must be stored before a caller sees it.
    let is_repeatable = |encoded: &Bytes| {
        encoded.len() == stored.len()
            || decode_strictly::<A>(stored)
                .ok()
                .and_then(|again| encode(&again))
                .is_some_and(|again| sorted(&again) == sorted(encoded))
    };
    let encoded = encode(&state).filter(is_repeatable);
    spawn(&place, state, encoded)
}

fn spawn<A: Behavior>(
    place: &SpawnPlace<'_>,
    state: A,
    encoded: Option<Bytes>,
) -> Result<SpawnedActor, StartError> {
    let spawned = place.node.spawn_on_own_worker(place.name, place.worker, state);
    let me = spawned.map_err(StartError::Spawn)?;
    Ok(SpawnedActor { me, encoded })
}

#[cfg(test)]
mod tests {
    use libactor::message;

    use super::*;

    #[message]
    struct Ping;

    #[message]
    struct SetNote {
        note: Option<String>,
    }

    #[message]
    struct Measure(f32);

    struct Thermometer(f32);

    #[libactor::actor]
    impl Thermometer {
        fn measure(&mut self, Measure(degrees): Measure) {
            self.0 = degrees;
        }
    }

    #[test]
    fn stored_message_with_a_more_precise_number_prevents_an_upgrade() {
        let body = named::encode(&0.1_f64, usize::MAX).unwrap().into();
        let message = EncodedMessage { name: wire_name::<Measure>().to_owned(), body };
        let refusal = verify_message::<Thermometer>(&message, ValueCheck::Conversion);
        assert!(matches!(refusal, Err(StoredMessageError::Unreadable(DecodeError::Lossy(_)))));
        assert!(verify_message::<Thermometer>(&message, ValueCheck::Fields).is_ok());
    }

    #[test]
    fn only_a_message_without_fields_may_have_a_blank_body() {
        assert!(message_from_json::<Ping>(b" ").is_ok() && message_from_json::<Ping>(b"{}").is_ok());
        assert!(message_from_json::<SetNote>(b" ").is_err() && message_from_json::<SetNote>(b"{}").is_ok());
    }
}
