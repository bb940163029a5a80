//! A framework that uses the scheduler API.

use super::*;

pub(super) struct HttpFramework<'a> {
    cluster: &'a PodCluster,
    events: RecordReader,
    stream_id: String,
    id: Value,
    /// Events that have arrived before the awaited ones.
    details: Vec<Value>,
}

impl<'a> HttpFramework<'a> {
    pub(super) fn subscribe(cluster: &'a PodCluster) -> Self {
        let subscribe =
            call("SUBSCRIBE", json!({ "framework_info": { "name": "pods", "user": "", "role": "db" } }));
        let response = Self::post(cluster).send(subscribe).unwrap();
        let stream_id = response.headers()["mesos-stream-id"].to_str().unwrap().to_owned();
        let mut framework = Self {
            cluster,
            events: RecordReader::new(response),
            stream_id,
            id: Value::Null,
            details: Vec::new(),
        };
        framework.id = framework.next("subscribed")["framework_id"].take();
        framework
    }

    fn post(cluster: &PodCluster) -> ureq::RequestBuilder<ureq::typestate::WithBody> {
        client().post(format!("http://{}/api/v1/scheduler", cluster.address)).content_type("application/json")
    }

    pub(super) fn next(&mut self, kind: &str) -> Value {
        loop {
            if let Some(index) = self.details.iter().position(|event| event.get(kind).is_some()) {
                return self.details.remove(index)[kind].take();
            }
            self.details.push(serde_json::from_slice(&self.events.record().unwrap()).unwrap());
        }
    }

    pub(super) fn task(&self, name: &str, script: &str) -> Value {
        let agent_id = json!({ "value": self.cluster.agent_id });
        json!({ "name": name, "task_id": { "value": name }, "agent_id": agent_id, "resources": resources(64), "command": { "value": script } })
    }

    pub(super) fn accept(&mut self, kind: &str, fields: Value) {
        let offer = self.next("offers")["offers"][0]["id"].take();
        let operation = json!({ "type": kind, kind.to_lowercase(): fields });
        let accept =
            json!({ "offer_ids": [offer], "operations": [operation], "filters": { "refuse_seconds": 0 } });
        let body = json!({ "type": "ACCEPT", "framework_id": self.id, "accept": accept }).to_string();
        self.send(body);
    }

    fn send(&self, body: String) {
        assert_eq!(
            Self::post(self.cluster).header("mesos-stream-id", &self.stream_id).send(body).unwrap().status(),
            202
        );
    }

    /// Declines offers until one has CPUs and contains a text. That one is accepted next.
    pub(super) fn skip_offers_without(&mut self, text: &str) {
        loop {
            let offers = self.next("offers");
            if [text, "cpus"].iter().all(|text| offers.to_string().contains(text)) {
                return self.details.insert(0, json!({ "offers": offers }));
            }
            let decline =
                json!({ "offer_ids": [offers["offers"][0]["id"]], "filters": { "refuse_seconds": 0 } });
            self.send(json!({ "type": "DECLINE", "framework_id": self.id, "decline": decline }).to_string());
        }
    }

    /// Acknowledges updates until this many have a state.
    pub(super) fn expect(&mut self, count: usize, state: &str) {
        for _ in 0..count {
            loop {
                match self.acknowledge() {
                    status if status["state"] == state => break,
                    status => assert!(
                        status["state"] != "TASK_ERROR" && status["state"] != "TASK_FAILED",
                        "{status}"
                    ),
                }
            }
        }
    }

    fn acknowledge(&mut self) -> Value {
        let status = self.next("update")["status"].take();
        let body =
            json!({ "type": "ACKNOWLEDGE", "framework_id": self.id, "acknowledge": status }).to_string();
        Self::post(self.cluster).header("mesos-stream-id", &self.stream_id).send(body).unwrap();
        status
    }
}
