//! The handle of a pool.

use std::fmt;
use std::sync::Arc;

use libactor::{Behavior, MAX_NAME_BYTES, Message, join_all, message, placement};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::STOPPED;
use crate::messages::{
    ActorId, ActorRequest, ActorSpec, ChangePool, OwnerRequest, PoolId, PoolView, RUN_BITS, RunFate,
    StopWave, WatchPool,
};
use crate::process::ActorProcess;
use crate::request::check_size;
use crate::route::{PoolRoute, with_depth};
use crate::types::encode_state;
use crate::{ActorGroup, ActorRef, Error};

/// The handle of a job whose tasks run actors. It can be cloned, and sent to actors like an [`ActorRef`].
///
/// The pool runs until [`Pool::stop`], or until its [`Program`](crate::Program) ends.
#[derive(Clone)]
pub struct Pool {
    pub(crate) process: Arc<ActorProcess>,
    pub(crate) id: PoolId,
}

/// The task in which an actor runs.
#[derive(Clone, Debug)]
pub struct CurrentTask {
    /// The pool to which the task belongs.
    pub pool: Pool,
    /// The index of the task in that pool, from 0.
    pub index: u32,
    /// A number that is higher after each restart of the task or of its owner.
    pub run: u64,
    /// The host name of the task's agent.
    pub host: String,
}

/// The place of an actor in a group that [`Pool::supervise_ranks`] has started.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rank {
    /// The position in the group, from 0.
    pub rank: u32,
    /// The number of actors in the group.
    pub world_size: u32,
    /// The position among the group's actors in the same task. It usually selects the actor's GPU.
    pub local_rank: u32,
    /// The number of the group's actors in each task.
    pub local_world_size: u32,
}

impl Rank {
    /// Returns the variables that PyTorch expects, for a process that the actor starts. That process inherits
    /// `MASTER_ADDR` and `MASTER_PORT` from the task, if the tasks start [together](crate::PoolRequest::together).
    pub fn variables(self) -> [(&'static str, String); 5] {
        [
            ("RANK", self.rank),
            ("WORLD_SIZE", self.world_size),
            ("LOCAL_RANK", self.local_rank),
            ("LOCAL_WORLD_SIZE", self.local_world_size),
            ("GROUP_RANK", self.rank / self.local_world_size.max(1)),
        ]
        .map(|(name, value)| (name, value.to_string()))
    }
}

impl CurrentTask {
    /// Returns a number that is higher each time the calling actor starts in another process, also after a restart of its
    /// owner. With it, a database can reject the late writes of an earlier copy. A child gets the number of its parent.
    pub fn fencing_token<A: Behavior>(ctx: &libactor::Context<A>) -> Option<u64> {
        let process = ActorProcess::current()?;
        let actor = process.hosted.get(ActorId::at_root_of(ctx.pid())?)?;
        Some((process.run.number >> RUN_BITS << RUN_BITS) + actor.since)
    }

    /// Returns the task of the calling actor. Returns `None` in the owner, and on threads that an actor has started itself.
    pub fn get() -> Option<Self> {
        let process = ActorProcess::current()?;
        Some(Self {
            index: process.run.index,
            run: process.run.number,
            host: process.host.clone()?,
            pool: Pool { id: process.pool, process },
        })
    }
}

impl Pool {
    /// Starts an actor in the task with the fewest actors. After a panic or the loss of its task, the actor starts again
    /// with the same initial state. It moves to another task if its own one cannot be replaced at once.
    /// If no task is running, this method waits for one.
    ///
    /// # Errors
    /// The type is not among the program's [`ActorTypes`](crate::ActorTypes), the state cannot be serialized or exceeds
    /// 15 MiB, the task keeps failing at its start, or the pool has ended.
    pub fn supervise<A: Behavior + Message>(
        &self,
        state: A,
    ) -> impl Future<Output = Result<ActorRef<A>, Error>> + Send + use<A> {
        self.clone().start(None, None, state)
    }

    /// Starts an actor as [`Self::supervise`] does, in the task with this index. The actor never moves to another one.
    ///
    /// # Errors
    /// As [`Self::supervise`], or there is no such task.
    pub fn supervise_on<A: Behavior + Message>(
        &self,
        index: u32,
        state: A,
    ) -> impl Future<Output = Result<ActorRef<A>, Error>> + Send + use<A> {
        self.clone().start(Some(index), None, state)
    }

    /// Starts an actor as [`Self::supervise`] does, with a name for [`Self::find`].
    ///
    /// # Errors
    /// As [`Self::supervise`], or the name is taken, or longer than 255 bytes.
    pub fn supervise_named<A: Behavior + Message>(
        &self,
        name: &str,
        state: A,
    ) -> impl Future<Output = Result<ActorRef<A>, Error>> + Send + use<A> {
        self.clone().start(None, Some(name.to_owned()), state)
    }

    /// Starts one actor in each task. `state` gets the index of the task.
    ///
    /// # Errors
    /// As [`Self::supervise`].
    pub async fn supervise_each<A: Behavior + Message>(
        &self,
        mut state: impl FnMut(u32) -> A,
    ) -> Result<ActorGroup<A>, Error> {
        self.supervise_ranks(1, |place| state(place.rank)).await
    }

    /// Starts several actors in each task, for example one for each GPU. The group has them in the order of their ranks.
    ///
    /// # Errors
    /// As [`Self::supervise`]. Then none of the actors remains.
    pub async fn supervise_ranks<A: Behavior + Message>(
        &self,
        per_task: u32,
        mut state: impl FnMut(Rank) -> A,
    ) -> Result<ActorGroup<A>, Error> {
        let world_size = self.size().await?.saturating_mul(per_task);
        let place = |rank| Rank { rank, world_size, local_rank: rank % per_task, local_world_size: per_task };
        let mut group = ActorGroup::default();
        self.fill(&mut group, world_size, per_task, |rank| state(place(rank))).await?;
        Ok(group)
    }

    /// Resizes the pool together with a group that has one actor in each task. `state` gets the index of a new task.
    ///
    /// # Errors
    /// As [`Self::resize`] and [`Self::supervise`].
    pub async fn resize_with<A: Behavior + Message>(
        &self,
        group: &mut ActorGroup<A>,
        size: u32,
        state: impl FnMut(u32) -> A,
    ) -> Result<(), Error> {
        self.resize(size).await?;
        self.fill(group, size, 1, state).await
    }

    async fn fill<A: Behavior + Message>(
        &self,
        group: &mut ActorGroup<A>,
        size: u32,
        per_task: u32,
        mut state: impl FnMut(u32) -> A,
    ) -> Result<(), Error> {
        group.truncate(size as usize);
        let ranks = group.len() as u32..size;
        let added = join_all(ranks.map(|rank| self.supervise_on(rank / per_task, state(rank)))).await;
        if added.iter().any(Result::is_err) {
            join_all(added.iter().flatten().map(ActorRef::stop)).await;
        }
        group.extend(added.into_iter().collect::<Result<Vec<_>, _>>()?);
        Ok(())
    }

    /// Returns the index of the task in which this process has last seen an actor, if that actor belongs to this pool.
    pub fn task_of<A: ?Sized>(&self, actor: &ActorRef<A>) -> Option<u32> {
        let route = PoolRoute::of(&**placement::route_of(actor)?)?;
        (route.pool() == self.id).then(|| route.place().run.index)
    }

    /// Returns the actor with a name, if the pool has one.
    ///
    /// # Errors
    /// That actor has another type.
    pub fn find<A: Behavior>(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<ActorRef<A>>, Error>> + Send + use<A> {
        let pool = self.clone();
        let name = name.to_owned();
        async move {
            let kind = pool.process.types.kind_of::<A>()?;
            pool.locate(ActorRequest::Find { name: checked_name(name)?, kind }).await
        }
    }

    /// Returns the actor with a name, and starts it if there is none. Concurrent callers get the same actor. If that actor
    /// is being stopped, a new one starts after its end.
    ///
    /// # Errors
    /// As [`Self::find`] and [`Self::supervise`].
    pub fn find_or_supervise<A: Behavior + Message>(
        &self,
        name: &str,
        state: A,
    ) -> impl Future<Output = Result<ActorRef<A>, Error>> + Send + use<A> {
        let pool = self.clone();
        let spec = self.spec(None, Some(name.to_owned()), &state);
        async move {
            let mut spec = spec?;
            loop {
                if let Some(actor) = pool.locate(ActorRequest::FindOrStart(spec.clone())).await? {
                    return Ok(actor);
                }
                spec.id = pool.process.new_actor_id();
            }
        }
    }

    /// Returns the name of the pool's job, as commands such as `meseta logs` accept it.
    ///
    /// # Errors
    /// The pool has ended.
    pub async fn job(&self) -> Result<String, Error> {
        Ok(self.latest_view().await?.job.clone())
    }

    /// Returns the number of tasks, including those that are not running at the moment.
    ///
    /// # Errors
    /// The pool has ended.
    pub async fn size(&self) -> Result<u32, Error> {
        Ok(self.latest_view().await?.runs.len() as u32)
    }

    /// Changes the number of tasks, and waits until all of them run. A shrinking pool loses the tasks with the highest
    /// indices. Their actors end in an orderly way, and those that are not tied to a task start again in the remaining ones.
    ///
    /// # Errors
    /// The tasks could never fit or cannot start, they must start [together](crate::PoolRequest::together), or the pool
    /// has ended.
    pub async fn resize(&self, size: u32) -> Result<(), Error> {
        check_size(size)?;
        let job_version = self.process.ask_owner(ChangePool { pool: self.id, size: Some(size) }).await??;
        self.wait_until_ready(job_version).await
    }

    /// Lets the actors handle their messages and run `stopped`. Then stops the pool's job, with all child processes.
    /// An actor of the pool must not await this in a handler, because it would wait for itself until the grace period is over.
    ///
    /// # Errors
    /// The masters cannot be reached. Or the pool has ended, but an actor may not have saved its state, or has dropped
    /// messages or futures.
    pub async fn stop(&self) -> Result<(), Error> {
        self.process.ask_owner(ChangePool { pool: self.id, size: None }).await??;
        let mut view = self.process.view(self.id);
        // An error means that the whole program has ended.
        let failure =
            view.wait_for(|view| view.end.is_some()).await.ok().and_then(|view| view.failed_end.clone());
        failure.map_or(Ok(()), |reason| Err(Error::FailedEnd(reason)))
    }

    pub(crate) async fn wait_until_ready(&self, job_version: u64) -> Result<(), Error> {
        let is_decided = |view: &Arc<PoolView>| {
            let is_settled = view.failed_start.is_some() || view.runs.iter().all(Option::is_some);
            let is_shrinking = view.ending.values().any(|run| run.fate != RunFate::Replaced);
            view.end.is_some() || (view.job_version >= job_version && is_settled && !is_shrinking)
        };
        let view = self
            .process
            .view(self.id)
            .wait_for(is_decided)
            .await
            .map_err(|_| Error::program_ended())?
            .clone();
        unless_ended(view)?.failed_start.clone().map_or(Ok(()), |reason| Err(Error::FailedStart(reason)))
    }

    /// Returns the owner's view, because the copy in a task may lag behind.
    async fn latest_view(&self) -> Result<Arc<PoolView>, Error> {
        unless_ended(self.process.ask_owner(WatchPool { pool: self.id, after: 0 }).await?)
    }

    fn spec<A: Behavior + Message>(
        &self,
        tied_to: Option<u32>,
        name: Option<String>,
        state: &A,
    ) -> Result<ActorSpec, Error> {
        let (state, depth) = with_depth(|| encode_state(&self.process.node, state));
        Ok(ActorSpec {
            id: self.process.new_actor_id(),
            kind: self.process.types.kind_of::<A>()?,
            name: name.map(checked_name).transpose()?,
            state: state?,
            tied_to,
            wave: StopWave { depth, rank: A::has_stop_handler().into() },
            ..ActorSpec::default()
        })
    }

    async fn start<A: Behavior + Message>(
        self,
        index: Option<u32>,
        name: Option<String>,
        state: A,
    ) -> Result<ActorRef<A>, Error> {
        let spec = self.spec(index, name, &state)?;
        drop(state);
        // Others may have found an actor that has a name.
        let mut unclaimed = UnclaimedActor { pool: self.clone(), id: spec.name.is_none().then_some(spec.id) };
        let started = self.locate(ActorRequest::Start(spec)).await?;
        unclaimed.claim();
        started.ok_or_else(|| Error::Ended(STOPPED.to_owned()))
    }

    async fn locate<A: Behavior>(&self, request: ActorRequest) -> Result<Option<ActorRef<A>>, Error> {
        let place = self.process.change_at_owner(OwnerRequest { pool: self.id, request }).await??;
        Ok(place.map(|place| self.process.handle(self.id, place)))
    }
}

/// Stops an actor whose start was cancelled, because nobody has its handle.
struct UnclaimedActor {
    pool: Pool,
    id: Option<ActorId>,
}

impl UnclaimedActor {
    fn claim(&mut self) {
        self.id = None;
    }
}

impl Drop for UnclaimedActor {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.pool
                .process
                .tell_owner(OwnerRequest { pool: self.pool.id, request: ActorRequest::Stop(id) });
        }
    }
}

fn unless_ended(view: Arc<PoolView>) -> Result<Arc<PoolView>, Error> {
    match &view.end {
        Some(reason) => Err(Error::Ended(reason.clone())),
        None => Ok(view),
    }
}

fn checked_name(name: String) -> Result<String, Error> {
    if name.len() > MAX_NAME_BYTES {
        return Err(Error::Invalid(format!("the name of an actor can have at most {MAX_NAME_BYTES} bytes")));
    }
    Ok(name)
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pool({})", self.id.0)
    }
}

impl Serialize for Pool {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.id.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Pool {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { id: PoolId::deserialize(deserializer)?, process: ActorProcess::for_handle()? })
    }
}
