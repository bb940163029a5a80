//! The smallest framework: answers offers with a task that prints a greeting, until one of these tasks has ended.
//!
//! ```text
//! cargo run -p meseta-examples --bin hello_framework -- 127.0.0.1:5050
//! ```
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use scheduler_driver::SchedulerDriver;
use scheduler_driver::protocol::{CommandInfo, FrameworkInfo, Offer, TaskInfo, TaskStatus};

struct Hello {
    driver: SchedulerDriver,
}

#[libactor::actor]
impl Hello {
    fn offer(&mut self, offer: Offer) {
        let size = "cpus:0.1;mem:32".parse().expect("the size must be valid");
        let command = CommandInfo::shell("echo hello");
        let task = TaskInfo::command(offer.id.as_str(), offer.agent_id, size, command);
        self.driver.launch_tasks([offer.id], vec![task]);
    }

    fn update(&mut self, status: TaskStatus) {
        println!("{} {}", status.task_id, status.state);
        if status.state.is_terminal() {
            self.driver.stop(false);
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    libactor::log_to_stderr();
    let masters = std::env::args().nth(1).unwrap_or("127.0.0.1:5050".into());
    let framework = FrameworkInfo::new("hello");
    let driver = SchedulerDriver::with_actor(|driver| Hello { driver }, framework, &masters)?;
    driver.run();
    driver.error().map_or(Ok(()), |error| Err(error.into()))
}
