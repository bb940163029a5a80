//! The actions of an actor of a service.

use std::any::type_name;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use libactor::codec::named;
use libactor::{Behavior, Context, Handles, Message};

use super::ServiceActor;
use super::core::{ActorKind, Effect};
use super::limits::{MAX_NAME_BYTES, MAX_STORED_MESSAGE_BYTES};
use super::records::{ActorAddress, ClusterTime, EncodedMessage};
use super::task::Resident;
use super::types::{decode_strictly, wire_name};
use crate::types::short_name;

/// A message that actors of the type `A` handle.
#[diagnostic::on_unimplemented(message = "the actor `{A}` does not handle `{Self}`")]
pub trait MessageFor<A>: Message {}

impl<A: Handles<M>, M: Message> MessageFor<A> for M {}

/// The methods that the [`Context`] of an actor has within a service. Import this trait to use them.
///
/// Posts, reminders and a deletion are stored in one transaction with the actor's new state, after the handler has returned.
/// If the handler panics, none of them takes effect.
///
/// # Panics
/// All methods panic in an actor that no service has started, and in `stopped`. Those that store something also panic in the
/// handler of a timer and after `ctx.run`, because no commit follows those.
pub trait ServiceContext<A> {
    /// Returns the key of this actor.
    fn key(&self) -> String;

    /// Sends a message to an actor of the same service, on which it takes effect exactly once. The messages from one actor
    /// to another arrive in order, unless a handler fails. The reply to a request is discarded.
    ///
    /// # Panics
    /// This actor is not durable, the service's `ActorTypes` lack `B`, the key is not valid, or the message is larger than 256 KB.
    fn post<B>(&mut self, key: impl AsRef<str>, message: impl MessageFor<B>);

    /// Sends a message to this actor after a duration, even if the actor has left memory or moved by then. The reminder
    /// replaces an earlier one with the same name. To repeat a reminder, set it again in its handler.
    ///
    /// `started` runs whenever the actor comes into memory, so there this method never postpones an existing reminder.
    ///
    /// # Panics
    /// The actor is not durable, the name has more than 100 bytes, or the message is larger than 256 KB.
    fn remind(&mut self, name: &str, after: Duration, message: impl MessageFor<A>);

    /// Returns the time at which a reminder is due, if it exists. A reminder no longer exists when its handler runs.
    fn reminder(&self, name: &str) -> Option<SystemTime>;

    /// Removes a reminder, if it exists.
    fn cancel_reminder(&mut self, name: &str);

    /// Deletes the state of this actor and the reminders that it has set so far. Its posts are still delivered, and its next
    /// message finds the `Default`.
    fn delete(&mut self);

    /// Returns another actor of the service, for an `async` handler that needs its reply. That call is no part of this
    /// handler's transaction, so it is made again if this handler is repeated after a fault.
    fn actor<B>(&self, key: impl AsRef<str>) -> ServiceActor<B>;

    /// Returns the value that the program has added with [`provide`](crate::ActorTypes::provide) or
    /// [`provide_with`](crate::ActorTypes::provide_with). All actors of a task share it.
    ///
    /// # Panics
    /// The program has provided no value of exactly this type.
    fn dependency<T: Send + Sync + 'static>(&self) -> Arc<T>;

    /// Returns an ID of the present message, which stays the same if the handler is repeated after a fault. Pass it to other
    /// systems as a key for idempotence.
    fn request_id(&self) -> String;

    /// Returns the time at which the present handler has started, by the masters' clock. Reminders use the same clock.
    fn now(&self) -> SystemTime;
}

#[track_caller]
fn encode_stored<M: Message>(message: &M) -> EncodedMessage {
    let name = wire_name::<M>();
    let body = match named::encode(message, MAX_STORED_MESSAGE_BYTES) {
        Ok(body) => body,
        Err(error) => panic!("the message '{name}' cannot be stored, because {error}"),
    };
    if let Err(error) = decode_strictly::<M>(&body) {
        panic!("the message '{name}' cannot be stored, because it could not be read again: {error}");
    }
    EncodedMessage { name: name.to_owned(), body: body.into() }
}

fn system_time(time: ClusterTime) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(time.0)
}

impl<A: Behavior> ServiceContext<A> for Context<A> {
    #[track_caller]
    fn key(&self) -> String {
        Resident::of(self.pid()).address.key.to_string()
    }

    #[track_caller]
    fn post<B>(&mut self, key: impl AsRef<str>, message: impl MessageFor<B>) {
        let to = ActorAddress::new(short_name::<B>(), key.as_ref());
        if let Err(invalid) = to.validate() {
            panic!("{invalid}");
        }
        let resident = Resident::of(self.pid());
        assert!(
            resident.kind() == ActorKind::Durable,
            "only durable actors can post; use `ctx.actor(..).send(..)`"
        );
        let Some(stored_name) = resident.stored_name(&to.type_name) else {
            panic!("cannot post to {to}; add its type to the `ActorTypes` of the service");
        };
        let to = ActorAddress { type_name: stored_name.into(), ..to };
        resident.add_effect(Effect::Post { to, message: encode_stored(&message) });
    }

    #[track_caller]
    fn remind(&mut self, name: &str, after: Duration, message: impl MessageFor<A>) {
        let resident = Resident::of(self.pid());
        assert!(
            resident.kind() == ActorKind::Durable,
            "only durable actors have reminders; use `ctx.tell_after`"
        );
        assert!(name.len() <= MAX_NAME_BYTES, "the name of a reminder has at most {MAX_NAME_BYTES} bytes");
        resident.add_effect(Effect::Remind {
            name: name.to_owned(),
            after,
            message: encode_stored(&message),
        });
    }

    #[track_caller]
    fn reminder(&self, name: &str) -> Option<SystemTime> {
        Resident::of(self.pid()).reminder(name).map(system_time)
    }

    #[track_caller]
    fn cancel_reminder(&mut self, name: &str) {
        Resident::of(self.pid()).add_effect(Effect::CancelReminder(name.to_owned()));
    }

    #[track_caller]
    fn delete(&mut self) {
        Resident::of(self.pid()).add_effect(Effect::Delete);
    }

    #[track_caller]
    fn actor<B>(&self, key: impl AsRef<str>) -> ServiceActor<B> {
        let resident = Resident::of(self.pid());
        resident.service().actor(key).called_by(&resident)
    }

    #[track_caller]
    fn dependency<T: Send + Sync + 'static>(&self) -> Arc<T> {
        let Some(value) = Resident::of(self.pid()).dependencies().find() else {
            panic!("the program provides no {}; add `.provide(..)` to its `ActorTypes`", type_name::<T>());
        };
        value
    }

    #[track_caller]
    fn request_id(&self) -> String {
        Resident::of(self.pid()).request_id()
    }

    #[track_caller]
    fn now(&self) -> SystemTime {
        system_time(Resident::of(self.pid()).time())
    }
}
