//! Reads and changes the stored actors of a running service, for `meseta job state`.
//!
//! Only the tasks know the types of the actors and the address of a database, so they answer the queries. Changes are calls
//! to their actors, and thus take their turns with all other messages.

use std::io;
use std::sync::Arc;

use api::jobs::JobId;
use serde::{Deserialize, Serialize};

use super::client::ServiceAccess;
use super::limits::OPERATOR_TIMEOUT;
use super::messages::{
    ActorPage, CallContent, OperatorChange, OperatorToken, QueryAnswer, QuerySubject, StateQuery,
};
use super::records::{ActorAddress, InboxSlot};
use crate::owner::OwnerLogin;
use crate::{ActorService, Error};

/// Number of times that a discarded message may move to a later time before it is removed.
const MAX_DISCARDS: usize = 5;

/// A durable actor that has a state or reminders in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredActor {
    /// The name under which its type is stored.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The key of the actor.
    pub key: String,
    /// Size of its state, in bytes.
    pub state_bytes: u64,
    /// The names of its reminders.
    pub reminders: Vec<String>,
}

/// A post or a reminder that stays in the store, because its handler fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailingMessage {
    /// The ID for [`StoredState::discard`].
    pub id: String,
    /// The name under which the type of its receiver is stored.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The key of its receiver.
    pub key: String,
    /// The name of the message.
    pub message: String,
    /// Number of times that it was postponed.
    pub failures: u32,
    /// Whether its handler hangs or ends its tasks.
    pub is_set_aside: bool,
}

/// The stored actors of a running service. Each method fails if no task responds for 30 seconds.
#[derive(Debug)]
pub struct StoredState {
    service: ActorService,
    token: OperatorToken,
}

fn unexpected_answer() -> Error {
    io::Error::other("a task of the service has answered another query").into()
}

impl ActorService {
    /// Gives access to the stored actors, without their types.
    ///
    /// # Errors
    /// The masters do not respond, or this is a task of another service, which may only call the actors.
    pub async fn stored_state(&self) -> Result<StoredState, Error> {
        let token = self.client.store().issue_operator_token().await?;
        Ok(StoredState { service: self.clone(), token })
    }
}

impl StoredState {
    /// Connects to a service with the login of a client.
    ///
    /// # Errors
    /// As [`connect`](crate::connect).
    pub async fn connect(client: client::Client, service: JobId) -> Result<Self, Error> {
        let access = ServiceAccess { login: Arc::new(OwnerLogin::fixed(client)), hosts: None };
        access.connect_to(service).await?.stored_state().await
    }

    async fn query(&self, subject: QuerySubject) -> Result<QueryAnswer, Error> {
        Ok(self.service.client.query(StateQuery { token: self.token.clone(), subject }).await?)
    }

    async fn call(&self, actor: &ActorAddress, content: CallContent) -> Result<(), Error> {
        self.service.client.call(actor, content, None, None, OPERATOR_TIMEOUT).await?;
        Ok(())
    }

    async fn change(&self, actor: &ActorAddress, change: OperatorChange) -> Result<(), Error> {
        self.call(actor, CallContent::Operator { token: self.token.clone(), change }).await
    }

    /// Passes each page of actors to a function.
    async fn read_actors(
        &self,
        type_name: Option<&str>,
        exports: bool,
        mut take: impl FnMut(ActorPage) -> io::Result<()>,
    ) -> Result<(), Error> {
        let mut start = None;
        loop {
            let subject = QuerySubject::Actors { type_name: type_name.map(str::to_owned), start, exports };
            let QueryAnswer::Actors(mut page) = self.query(subject).await? else {
                return Err(unexpected_answer());
            };
            start = page.next.take();
            take(page)?;
            if start.is_none() {
                return Ok(());
            }
        }
    }

    /// Lists the stored actors of one type or of all, in the order of their types and keys.
    ///
    /// # Errors
    /// The service has no such durable type.
    pub async fn actors(&self, type_name: Option<&str>) -> Result<Vec<StoredActor>, Error> {
        let mut all = Vec::new();
        let collect = |page: ActorPage| {
            all.extend(page.actors);
            Ok(())
        };
        self.read_actors(type_name, false, collect).await?;
        Ok(all)
    }

    /// Returns the state of an actor as JSON, unless the actor has no stored state.
    ///
    /// # Errors
    /// The service has no such durable type, or the state has no JSON form.
    pub async fn state(&self, type_name: &str, key: &str) -> Result<Option<String>, Error> {
        let answer = self.query(QuerySubject::State(ActorAddress::new(type_name, key))).await?;
        if let QueryAnswer::State(json) = answer { Ok(json) } else { Err(unexpected_answer()) }
    }

    /// Reports whether the store has a state, reminders or many idempotency keys of an actor. An actor in memory always exists.
    ///
    /// # Errors
    /// The service has no such type.
    pub async fn exists(&self, type_name: &str, key: &str) -> Result<bool, Error> {
        let answer = self.query(QuerySubject::Existence(ActorAddress::new(type_name, key))).await?;
        if let QueryAnswer::Existence(exists) = answer { Ok(exists) } else { Err(unexpected_answer()) }
    }

    /// Passes a line of JSON for each stored actor to a function, with its state and its reminders. The actors are read one after another.
    ///
    /// Returns the actors whose lines cannot be imported, because their reminders exceed 384 KB together.
    ///
    /// # Errors
    /// The service has no such durable type, a record is damaged, or the function fails.
    pub async fn export(
        &self,
        type_name: Option<&str>,
        mut write: impl FnMut(&str) -> io::Result<()>,
    ) -> Result<Vec<StoredActor>, Error> {
        let mut oversized = Vec::new();
        let write_page = |page: ActorPage| {
            oversized.extend(page.oversized);
            page.lines.iter().try_for_each(|line| write(line))
        };
        self.read_actors(type_name, true, write_page).await?;
        Ok(oversized)
    }

    /// Gives an actor the state and the reminders in one line of an export.
    ///
    /// # Errors
    /// The line does not fit the service's types, or the actor has another state or other reminders, and `replaces` is not set.
    pub async fn import(&self, line: &str, replaces: bool) -> Result<(), Error> {
        let subject = QuerySubject::Image { line: line.to_owned(), replaces };
        let QueryAnswer::Image(actor, image) = self.query(subject).await? else {
            return Err(unexpected_answer());
        };
        self.change(&actor, OperatorChange::Import { image, replaces }).await
    }

    /// Deletes the state and the reminders of an actor.
    ///
    /// # Errors
    /// As [`ServiceActor::delete`](crate::ServiceActor::delete).
    pub async fn delete(&self, type_name: &str, key: &str) -> Result<(), Error> {
        self.call(&ActorAddress::new(type_name, key), CallContent::Delete).await
    }

    async fn failing_slots(&self) -> Result<Vec<(FailingMessage, InboxSlot)>, Error> {
        let mut all = Vec::new();
        let mut start = None;
        loop {
            let answer = self.query(QuerySubject::FailingMessages { start }).await?;
            let QueryAnswer::FailingMessages { messages, next } = answer else {
                return Err(unexpected_answer());
            };
            all.extend(messages);
            if next.is_none() {
                // A message that is postponed between two pages appears in both.
                all.reverse();
                all.sort_by_key(|(_, slot)| slot.id);
                all.dedup_by_key(|(_, slot)| slot.id);
                return Ok(all);
            }
            start = next;
        }
    }

    /// Lists the posts and reminders whose handlers fail, with the oldest first.
    ///
    /// # Errors
    /// The service or its store is away.
    pub async fn failing_messages(&self) -> Result<Vec<FailingMessage>, Error> {
        Ok(self.failing_slots().await?.into_iter().map(|(message, _)| message).collect())
    }

    /// Removes a failing message from the store, and returns it. Returns `None` if no failing message has this ID.
    ///
    /// # Errors
    /// The handler of that message, or another one of its actor, does not return in time.
    pub async fn discard(&self, id: &str) -> Result<Option<FailingMessage>, Error> {
        let mut discarded = None;
        for _ in 0..MAX_DISCARDS {
            let found = self.failing_slots().await?.into_iter().find(|(message, _)| message.id == id);
            let Some((message, slot)) = found else { return Ok(discarded) };
            self.change(&ActorAddress::new(&message.type_name, &message.key), OperatorChange::Discard(slot))
                .await?;
            discarded = Some(message);
        }
        Err(io::Error::other(format!("the message {id} keeps moving to a later time; discard it again"))
            .into())
    }
}
