//! Pending requests to a machine.

use std::sync::Arc;

use libactor::{
    Edge, Feeder, Gauge, Machine, Me, PendingRequests, Pid, RequestError, RequestId, ShellHandle, Time, shell,
};

use crate::kit::{local, node};

/// Responds with twice the number, but never to 0.
struct Doubler;

impl Machine for Doubler {
    type Input = (RequestId, u64);
    type Output = (RequestId, u64);

    fn handle(&mut self, _: Time, (id, number): Self::Input, out: &mut Vec<Self::Output>) {
        if number > 0 {
            out.push((id, 2 * number));
        }
    }

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tick(&mut self, _: Time, _: &mut Vec<Self::Output>) {}
}

type Requests = Arc<PendingRequests<(RequestId, u64), u64>>;

struct DoublerEdge {
    feeder: Arc<Feeder<(RequestId, u64)>>,
    requests: Requests,
}

impl Edge<Doubler> for DoublerEdge {
    fn started(&mut self, shell: &ShellHandle<(RequestId, u64)>) {
        self.feeder.open(shell.clone());
    }

    fn execute(&mut self, (id, number): (RequestId, u64), _: &Me) {
        self.requests.respond(id, number);
    }

    fn exited(&mut self, _: Pid) -> Option<(RequestId, u64)> {
        None
    }

    fn stopped(&mut self, _: &Doubler) {
        self.requests.close();
    }
}

#[tokio::test]
async fn each_request_gets_its_response_and_abandoned_ones_are_removed() {
    local(async {
        let node = node().await;
        let feeder: Arc<Feeder<_>> = Arc::default();
        let gauge = Gauge::default();
        let requests: Requests = Arc::new(PendingRequests::new(feeder.clone(), 2).with_gauge(gauge.clone()));
        let edge = DoublerEdge { feeder: feeder.clone(), requests: requests.clone() };
        shell::spawn(&node, "doubler", Doubler, edge, |install| {
            install.mailbox(1);
        })
        .unwrap();
        while !feeder.is_open() {
            tokio::task::yield_now().await;
        }

        let double = |number| requests.request(move |id| (id, number));
        assert_eq!(tokio::join!(double(1), double(2)), (Ok(2), Ok(4)));
        assert_eq!(gauge.value(), 0.0);

        // Two requests without a response fill the table; the third is rejected.
        let all = async { tokio::join!(double(0), double(0)) };
        tokio::select! {
            biased;
            _ = all => panic!("0 gets no response"),
            third = double(3) => assert_eq!(third, Err(RequestError::TooManyPending)),
        }
        // The futures of the pending requests were dropped.
        assert_eq!(gauge.value(), 0.0);
        assert_eq!(double(4).await, Ok(8));

        // The mailbox has room for one input, and the actor does not run in between.
        let mut first = Box::pin(requests.try_request(|id| (id, 0)));
        tokio::select! {
            biased;
            _ = &mut first => panic!("0 gets no response"),
            () = std::future::ready(()) => {}
        }
        let second = requests.try_request(|id| (id, 0)).await;
        assert_eq!(second, Err(RequestError::MailboxFull));

        node.shutdown().await;
        assert_eq!(first.await, Err(RequestError::Stopping));
        assert_eq!(double(5).await, Err(RequestError::Stopping));
    })
    .await;
}
