//! Two nodes, as in two processes, with an actor on each. The actors send a ball back and forth until one of
//! them stops, which the other detects through its link.
//!
//! ```text
//! cargo run -p meseta-examples --bin ping_pong
//! ```
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use actix::Actor;
use libactor::{Context, Me, Node, NodeConfig, OnExited, Pid, Receive};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::LocalSet;

/// Number of strokes after which the player with the ball stops.
const STROKES: u32 = 10;

/// The message. The name in `rename` identifies its type on the wire.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "example.Ball")]
struct Ball {
    strokes: u32,
}

struct Player {
    me: Me,
    /// Notified when the match is over.
    finished: mpsc::Sender<Pid>,
}

impl Actor for Player {
    type Context = Context<Self>;
}

impl Receive<Ball> for Player {
    fn receive(&mut self, ball: Ball, from: Option<Pid>, _: &mut Context<Self>) {
        // The first ball is sent from outside; all others come from the opponent.
        let Some(opponent) = from else { return };
        // Linking again has no effect.
        self.me.link(&opponent);
        println!("{} has the ball after {} strokes", self.me.pid(), ball.strokes);
        if ball.strokes == STROKES {
            return self.me.stop();
        }
        if let Err(error) = self.me.tell(&opponent, Ball { strokes: ball.strokes + 1 }) {
            println!("the ball is lost: {error}");
        }
    }
}

impl OnExited for Player {
    fn exited(&mut self, pid: Pid, _: &mut Context<Self>) {
        println!("{} is notified that {pid} has left", self.me.pid());
        // The channel has enough capacity for all players.
        let _ = self.finished.try_send(pid);
    }
}

fn join(node: &Node, name: &str, finished: &mpsc::Sender<Pid>) -> Result<Me, Box<dyn std::error::Error>> {
    let finished = finished.clone();
    let mut player = None;
    node.spawn_with(
        name,
        |me| {
            player = Some(me.clone());
            Player { me, finished }
        },
        |install| {
            install.message::<Ball>().exited();
        },
    )?;
    Ok(player.ok_or("the player was not created")?)
}

async fn play() -> Result<(), Box<dyn std::error::Error>> {
    let first = Node::bind(NodeConfig::default()).await?;
    let second = Node::bind(NodeConfig::default()).await?;
    let (finished, mut is_over) = mpsc::channel(2);
    let ping = join(&first, "ping", &finished)?;
    let pong = join(&second, "pong", &finished)?;
    ping.tell(pong.pid(), Ball { strokes: 1 })?;
    let left = is_over.recv().await.ok_or("both players have vanished")?;
    println!("{left} has left; the first node has sent {} frames", frames(&first));
    first.shutdown().await;
    second.shutdown().await;
    Ok(())
}

fn frames(node: &Node) -> f64 {
    node.metrics().snapshot().get("libactor/frames_sent").copied().unwrap_or_default()
}

/// Runs on one thread: actors need the `LocalSet` of a current-thread runtime.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    LocalSet::new().run_until(play()).await
}
