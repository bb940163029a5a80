//! A chat room for any number of processes.
//!
//! Start the room. It prints its address, with which guests enter in terminals of their own:
//! ```text
//! cargo run -p libactor --example chat
//! cargo run -p libactor --example chat -- room@127.0.0.1:40123 Ada
//! cargo run -p libactor --example chat -- room@127.0.0.1:40123 Grace
//! ```
//! Each line that a guest types appears in all terminals. Ctrl-D leaves the room. For guests on other hosts, set
//! `LIBPROCESS_IP` to the address of the host in each process, and `LIBACTOR_CLUSTER` to a copy of the same directory.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeMap;
use std::error::Error;

use libactor::{Context, Node, Pid, actor, message};

/// Enters the room. The sender is the guest.
#[message]
struct Enter(String);

/// Shows a text to all guests.
#[message]
struct Say(String);

/// A line for the terminal of a guest.
#[message]
struct Show(String);

#[derive(Default)]
struct Room {
    names: BTreeMap<Pid, String>,
}

#[actor]
impl Room {
    fn enter(&mut self, Enter(name): Enter, ctx: &mut Context<Self>) {
        let Some(guest) = ctx.sender().cloned() else { return };
        ctx.link(&guest);
        self.names.insert(guest, name.clone());
        self.show(&format!("{name} has entered"), ctx);
    }

    fn say(&mut self, Say(text): Say, ctx: &mut Context<Self>) {
        let name = ctx.sender().and_then(|guest| self.names.get(guest));
        self.show(&format!("{}: {text}", name.map_or("somebody", |name| name)), ctx);
    }

    /// A guest has left, or its process or host is gone.
    fn exited(&mut self, guest: Pid, ctx: &mut Context<Self>) {
        if let Some(name) = self.names.remove(&guest) {
            self.show(&format!("{name} has left"), ctx);
        }
    }
}

impl Room {
    fn show(&self, text: &str, ctx: &Context<Self>) {
        for guest in self.names.keys() {
            // A guest that is too slow misses lines, but delays nobody.
            let _ = ctx.tell(guest, Show(text.to_owned()));
        }
    }
}

struct Guest {
    room: Pid,
    name: String,
}

#[actor]
impl Guest {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.link(&self.room);
        let _ = ctx.tell(&self.room, Enter(self.name.clone()));
    }

    fn show(&mut self, Show(text): Show) {
        println!("{text}");
    }

    /// Forwards a text from the terminal. The room must know this actor as its sender.
    fn say(&mut self, say: Say, ctx: &mut Context<Self>) {
        let _ = ctx.send(&self.room, say);
    }

    fn exited(&mut self, _: Pid, ctx: &mut Context<Self>) {
        println!("the room is closed");
        ctx.stop();
    }
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn Error>> {
    libactor::log_to_stderr();
    let node = Node::start().await?;
    let mut arguments = std::env::args().skip(1);
    if let (Some(room), Some(name)) = (arguments.next(), arguments.next()) {
        let guest = node.spawn("guest", Guest { room: room.parse()?, name })?;
        std::thread::spawn({
            let node = node.clone();
            let guest = guest.clone();
            move || {
                for text in std::io::stdin().lines().map_while(Result::ok) {
                    let _ = libactor::run(node.send(&guest, Say(text)));
                }
                libactor::run(node.finish(guest.name()))
            }
        });
        node.ended(&guest).await;
    } else {
        println!("{}", node.spawn("room", Room::default())?);
        libactor::termination_signal().await;
    }
    Ok(())
}
