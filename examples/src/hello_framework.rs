//! The smallest framework: answers offers with a task that prints a greeting, until one of these tasks has ended.
//!
//! ```text
//! cargo run -p meseta-examples --bin hello_framework -- --master=127.0.0.1:5050
//! ```
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use scheduler_driver::SchedulerDriver;
use scheduler_driver::protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskState, TaskStatus};

struct Hello {
    driver: SchedulerDriver,
}

#[libactor::actor]
impl Hello {
    fn offer(&mut self, offer: Offer) {
        let size = "cpus:0.1;mem:32".parse().expect("the size must be valid");
        if !offer.resources.contains(&size) {
            self.driver.decline_offer(offer.id);
            return;
        }
        let command = CommandInfo::shell("echo hello");
        let task = TaskInfo::command(offer.id.as_str(), offer.agent_id, size, command);
        self.driver.launch_tasks([offer.id], vec![task]);
    }

    fn update(&mut self, status: TaskStatus) {
        println!("{} {}", status.task_id, status.state);
        if status.state == TaskState::Finished {
            self.driver.stop(false);
        } else if status.state.is_terminal() {
            self.driver.abort();
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let master = examples::master(&arguments).ok_or("usage: hello_framework [--master=host:port]")?;
    examples::run(&SchedulerDriver::with_actor(
        |driver| Hello { driver },
        FrameworkInfo::new("hello"),
        master,
    )?)
}
