//! Answers the messages of a C++ program that uses libprocess. Start this program, and pass the address that it prints to:
//!
//! ```cpp
//! struct Client : process::Process<Client> {
//!   process::UPID echo;
//!   void initialize() override {
//!     install("pong", [](const process::UPID&, const std::string& body) { std::cout << body << std::endl; });
//!     send(echo, "ping", "hello", 5);
//!   }
//! };
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what happens")]

use std::sync::{Arc, Weak};

use libactor::libprocess::{DropReason, Endpoint, Handling, ReceivedMessage, Receiver};
use libactor::{Node, Pid};

struct LibprocessEcho(Endpoint);

impl Receiver for LibprocessEcho {
    fn receive(&self, message: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
        Box::pin(async move {
            if message.name != "ping" {
                return Err(DropReason::Unknown);
            }
            self.0.link(&message.from);
            self.0.post(&message.from, "pong", &message.body);
            Ok(())
        })
    }

    fn exited(&self, pid: Pid, _: bool) -> Handling<'_, ()> {
        Box::pin(async move { println!("{pid} has exited") })
    }
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::start().await?;
    let echo =
        Arc::new_cyclic(|me: &Weak<LibprocessEcho>| LibprocessEcho(Endpoint::new(&node, "echo", me.clone())));
    println!("{}", echo.0.pid());
    std::future::pending().await
}
