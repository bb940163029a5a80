//! Machines that run in a shell.

use std::time::Duration;

use libactor::{
    Accept, Clock, Edge, Machine, Me, Node, NodeConfig, Pid, ShellHandle, SpawnError, Time, shell,
};
use tokio::sync::mpsc;

use crate::kit::{Event, Note, Order, local, node, note, until, witness};

/// Sums up its inputs, and reports the sum after a second without input.
#[derive(Default)]
struct Sum {
    total: u64,
    due: Option<Time>,
}

enum Input {
    Add(u64),
    Exited(Pid),
}

#[derive(Debug, PartialEq)]
enum Output {
    Say(u64),
    SayExited(Pid),
}

impl Machine for Sum {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Add(number) => {
                self.total += number;
                self.due = Some(now + Duration::from_secs(1));
            }
            Input::Exited(pid) => out.push(Output::SayExited(pid)),
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.due
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.due.is_some_and(|due| due <= now) {
            self.due = None;
            out.push(Output::Say(self.total));
        }
    }
}

struct TestEdge {
    reported: mpsc::Sender<Output>,
    turns: mpsc::Sender<u64>,
}

impl Edge<Sum> for TestEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        // Feeds an input from a task.
        let shell = shell.clone();
        tokio::spawn(async move { shell.feed(Input::Add(1)).await });
    }

    fn execute(&mut self, output: Output, _: &Me) {
        self.reported.try_send(output).unwrap();
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited(pid))
    }

    fn after(&mut self, machine: &Sum, _: Time) {
        self.turns.try_send(machine.total).unwrap();
    }
}

impl Accept<Note, Sum> for TestEdge {
    fn input(&mut self, from: Pid, note: Note) -> Option<Input> {
        assert_eq!(from.name(), shell::NO_SENDER);
        (note.number > 0).then_some(Input::Add(note.number))
    }
}

#[tokio::test]
async fn machine_gets_inputs_in_order_and_ticks_when_due() {
    local(async {
        let clock = Clock::manual(Time::default());
        let config = NodeConfig {
            clock: clock.clone(),
            check_machines: true,
            workers: crate::WORKERS,
            ..NodeConfig::default()
        };
        let node = Node::bind(config).await.unwrap();
        let (reported, mut reports) = mpsc::channel(100);
        let (turns, mut turned) = mpsc::channel(100);
        let (pid, handle) =
            shell::spawn(&node, "sum", Sum::default(), TestEdge { reported, turns }, |install| {
                install.message::<Note>();
            })
            .unwrap();
        assert_eq!(turned.recv().await, Some(0));
        assert_eq!(turned.recv().await, Some(1));
        node.tell(&pid, note(0)).unwrap();
        node.tell(&pid, note(10)).unwrap();
        handle.try_feed(Input::Add(100)).unwrap();
        // Several inputs are handled in one turn, unless the machine has a thread of its own and starts at once.
        let mut sum = turned.recv().await;
        while crate::WORKERS != 0 && sum < Some(111) {
            sum = turned.recv().await;
        }
        assert_eq!(sum, Some(111));
        clock.advance(Duration::from_millis(900));
        handle.try_feed(Input::Add(1000)).unwrap();
        assert_eq!(turned.recv().await, Some(1111));
        // The first deadline has no effect, because it was moved.
        clock.advance(Duration::from_millis(900));
        tokio::task::yield_now().await;
        assert!(reports.try_recv().is_err());
        clock.advance(Duration::from_millis(100));
        assert_eq!(reports.recv().await, Some(Output::Say(1111)));
        handle.me().link(&node.pid("nobody"));
        assert_eq!(reports.recv().await, Some(Output::SayExited(node.pid("nobody"))));
        node.shutdown().await;
        assert!(handle.feed(Input::Add(1)).await.is_err());
    })
    .await;
}

#[tokio::test]
async fn machine_that_is_always_due_does_not_starve_others() {
    struct Always;
    impl Machine for Always {
        type Input = ();
        type Output = ();
        fn handle(&mut self, _: Time, (): (), _: &mut Vec<()>) {}
        fn deadline(&self) -> Option<Time> {
            Some(Time::default())
        }
        fn tick(&mut self, _: Time, _: &mut Vec<()>) {}
    }
    struct Nothing;
    impl Edge<Always> for Nothing {
        fn execute(&mut self, (): (), _: &Me) {}
        fn exited(&mut self, _: Pid) -> Option<()> {
            None
        }
    }
    local(async {
        let node = node().await;
        shell::spawn(&node, "always", Always, Nothing, |_| {}).unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
        node.shutdown().await;
    })
    .await;
}

/// Reports the sum after each number, and its own end.
#[derive(Default)]
struct Tally(u64);

impl Machine for Tally {
    type Input = u64;
    type Output = u64;

    fn handle(&mut self, _: Time, number: u64, out: &mut Vec<u64>) {
        self.0 += number;
        out.push(self.0);
    }

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tick(&mut self, _: Time, _: &mut Vec<u64>) {}
}

struct Reports(u64, mpsc::Sender<(u64, Option<u64>)>);

impl Edge<Tally> for Reports {
    fn execute(&mut self, sum: u64, _: &Me) {
        self.1.try_send((self.0, Some(sum))).unwrap();
    }

    fn exited(&mut self, _: Pid) -> Option<u64> {
        None
    }

    fn stopped(&mut self, _: &Tally) {
        self.1.try_send((self.0, None)).unwrap();
    }
}

impl Accept<Note, Tally> for Reports {
    fn input(&mut self, _: Pid, note: Note) -> Option<u64> {
        Some(note.number)
    }
}

#[tokio::test]
async fn replacement_leaves_no_gap_without_an_actor() {
    local(async {
        let here = node().await;
        let there = node().await;
        let (reported, mut reports) = mpsc::channel(100);
        let current = |incarnation: u64| {
            let edge = Reports(incarnation, reported.clone());
            shell::spawn_replacing(&here, "tally", Tally::default(), edge, |install| {
                install.message::<Note>();
            })
            .unwrap()
        };
        let (pid, first) = current(1);
        let taken = shell::spawn(&here, "tally", Tally::default(), Reports(0, reported.clone()), |_| {});
        assert!(matches!(taken, Err(SpawnError::NameTaken(_))));
        let mut watchers: Vec<_> =
            [(&here, "near"), (&there, "far")].map(|(home, name)| witness(home, name)).into();
        for (home, (watcher, _)) in [&here, &there].into_iter().zip(&watchers) {
            home.tell(watcher, Order::Link(pid.clone())).unwrap();
        }
        until(&here, "links_in", 1.0).await;
        until(&here, "links_out", 1.0).await;
        if crate::WORKERS == 0 {
            // The mailbox of the replaced actor is dropped, not passed on. On another thread, the actor would empty it first.
            first.try_feed(100).unwrap();
        }
        current(2);
        current(3);
        assert!(here.has_actor("tally"));
        here.tell(&pid, note(7)).unwrap();
        let mut received = Vec::new();
        while received.len() < 3 {
            received.push(reports.recv().await.unwrap());
        }
        received.sort_unstable();
        assert_eq!(received, [(1, None), (2, None), (3, Some(7))]);
        for (_, events) in &mut watchers {
            assert_eq!(events.recv().await, Some(Event::Exited(pid.clone())));
        }
        // A new link refers to the newest actor and is not affected by the ends of the others.
        here.tell(&watchers[0].0, Order::Link(pid.clone())).unwrap();
        until(&here, "links_out", 1.0).await;
        here.stop("tally");
        assert_eq!(watchers[0].1.recv().await, Some(Event::Exited(pid)));
        assert_eq!(reports.recv().await, Some((3, None)));
        // A mailbox closes only after `stopped`. The actors share a thread, so that of the first is closed by now.
        assert!(first.try_feed(1).is_err());
        there.shutdown().await;
        here.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn place_of_an_input_is_released_after_the_edge_has_seen_its_end() {
    struct Steps(mpsc::Sender<&'static str>);
    impl Edge<Tally> for Steps {
        fn before_input(&mut self, _: &u64, _: Time) {
            self.0.try_send("before").unwrap();
        }
        fn execute(&mut self, _: u64, _: &Me) {
            self.0.try_send("output").unwrap();
        }
        fn after_input(&mut self) {
            self.0.try_send("after").unwrap();
        }
        fn exited(&mut self, _: Pid) -> Option<u64> {
            None
        }
    }
    struct Place(mpsc::Sender<&'static str>);
    impl Drop for Place {
        fn drop(&mut self) {
            self.0.try_send("released").unwrap();
        }
    }
    local(async {
        let node = node().await;
        let (sender, mut steps) = mpsc::channel(4);
        let (_, handle) = shell::spawn(&node, "tally", Tally(0), Steps(sender.clone()), |_| {}).unwrap();
        handle.try_feed_from(Some(Box::new(Place(sender))), 1).unwrap();
        for expected in ["before", "output", "after", "released"] {
            assert_eq!(steps.recv().await, Some(expected));
        }
    })
    .await;
}
