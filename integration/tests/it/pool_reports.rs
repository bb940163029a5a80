//! The actors of a pool, as the masters show them.

use std::time::Duration;

use api::actors::{ActorList, ActorView, MAX_LISTED};
use api::jobs::JobId;
use integration::{Cluster, ClusterConfig, ClusterHost};
use libactor::{Reply, actor, message};
use meseta_actors::{ActorRef, ActorTypes, sleep, try_join_all};

const LONG: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[message(reply = ())]
struct Wreck;

/// Gets no response.
#[message(reply = ())]
struct Knock;

#[message]
struct Visit(ActorRef<ChatRoom>);

#[message]
#[derive(Default)]
struct ChatRoom {
    #[serde(skip)]
    knocks: Vec<Reply<()>>,
}

#[actor]
impl ChatRoom {
    fn wreck(&mut self, _: Wreck) {
        panic!("on request");
    }

    fn knock(&mut self, _: Knock, reply: Reply<()>) {
        self.knocks.push(reply);
    }

    /// Never returns. The request that discovers a cut link fails at once, and the next one waits.
    async fn visit(&mut self, Visit(other): Visit) {
        loop {
            other.ask(Knock, LONG).await.unwrap_err();
            // At the end of the test, each request fails without waiting.
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Polls as the command line does, because reports cause no event.
async fn wait_for_view(
    cluster: &Cluster,
    job: &JobId,
    search: &str,
    is_expected: impl Fn(&ActorView, &ActorList) -> bool,
) -> ActorList {
    let client = cluster.client();
    loop {
        if let Ok(view) = client.actors(job, search)
            && let Some(list) = view.list.as_ref().filter(|list| is_expected(&view, list))
        {
            return list.clone();
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[libactor::test]
async fn masters_show_notable_actors_and_cut_links_also_after_a_failover() {
    let cluster =
        Cluster::start(ClusterConfig { masters: 3, agents: 2, ..ClusterConfig::default() }).unwrap();
    let program = cluster.program(ActorTypes::of::<ChatRoom>()).await.unwrap();
    let pool = program.pool("chat", 2, "cpus:1;mem:64").with("kill_grace = '100ms'").await.unwrap();
    let halls = pool.supervise_each(|_| ChatRoom::default()).await.unwrap();
    let names: Vec<String> = (0..400).map(|number| format!("room-{number}")).collect();
    let rooms = try_join_all(names.iter().map(|name| pool.find_or_supervise(name, ChatRoom::default())))
        .await
        .unwrap();
    rooms[300].ask(Wreck, LONG).await.unwrap_err();
    cluster.cut_link(ClusterHost::Agent(0), ClusterHost::Agent(1));
    for _ in 0..3 {
        halls[0].tell(Visit(halls[1].clone())).unwrap();
    }

    let job = cluster.client().list_jobs().unwrap().remove(0);
    assert!(job.pool);
    let is_cut =
        |view: &ActorView| view.problems.iter().any(|problem| problem.contains("cannot reach task 1"));
    let is_visiting = |list: &ActorList| {
        list.actors[0].waiting == 2
            && list.actors[0].handler.as_ref().is_some_and(|handler| handler.waits_for.is_some())
    };
    let list = wait_for_view(&cluster, &job.name, "", |view, list| is_cut(view) && is_visiting(list)).await;
    assert_eq!((list.total, list.actors.len()), (402, MAX_LISTED));
    let handler = list.actors[0].handler.clone().unwrap();
    assert!(handler.name == "Visit" && handler.waits_for.as_ref().unwrap().contains("Knock"), "{handler:?}");
    assert_eq!((list.actors[1].name.as_str(), list.actors[1].restarts), ("room-300", 1));

    cluster.restore_links();
    cluster.stop_leader().unwrap();
    let found = wait_for_view(&cluster, &job.name, "room-399", |view, _| !is_cut(view)).await;
    assert_eq!(
        (found.total, found.actors[0].type_name.as_str(), found.actors[0].restarts),
        (1, "ChatRoom", 0)
    );
    let later = cluster.client().actors(&job.name, "").unwrap().list.unwrap();
    assert!(later.actors[0].handler.as_ref().unwrap().running_ms > handler.running_ms);
}
