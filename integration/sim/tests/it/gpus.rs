//! Two teams share two servers with eight GPUs each, of which eight are guaranteed to the role `ml`.

use cluster_sim::Message;
use cluster_sim::jobs_host::JobsHost;
use jobs::core::{JobResult, Jobs, views};
use libactor::sim::{Context, Fault, Host};
use libactor::{Pid, Random, Time};
use master::core::OperatorRequest;
use protocol::conditions::ConditionKind;
use protocol::{AgentId, Quota, Scalar};

use crate::other_frameworks::Contest;
use crate::simulation::seeds;

/// A process that sends one request of an operator.
struct OperatorCommand {
    master: Pid,
    request: OperatorRequest,
}

impl Host for OperatorCommand {
    type Message = Message;

    fn start(&mut self, _now: Time, _me: &Pid, cx: &mut Context<Message>) {
        cx.send(&self.master, Message::OperatorRequested(self.request.clone()));
    }

    fn message(&mut self, _now: Time, _from: Pid, message: Message, _cx: &mut Context<Message>) {
        panic!("responses go to the operator, but a command has received {message:?}");
    }
}

struct GpuLab {
    contest: Contest,
    /// Number of requests so far. Each one has a process of its own.
    requests: u16,
}

impl GpuLab {
    fn new(seed: u64) -> Self {
        let mut contest = Contest::new(seed);
        for _ in 0..2 {
            contest.cluster.add_agent("cpus:8;mem:4096;gpus:8;ports:[31000-31099]", &mut Random::new(seed));
        }
        contest.run(30);
        let mut lab = Self { contest, requests: 0 };
        let quota =
            Quota { guarantees: [("gpus".to_owned(), Scalar::from_units(8))].into(), ..Quota::default() };
        lab.request(OperatorRequest::UpdateQuotas { quotas: [("ml".into(), quota)].into(), force: true });
        lab.contest.run(10);
        lab
    }

    /// Sends a request to the leader, if there is one.
    fn request(&mut self, request: OperatorRequest) {
        let Some(master) = self.contest.cluster.master().map(|master| master.pid().clone()) else { return };
        self.requests += 1;
        let pid: Pid = format!("command@10.0.9.2:{}", self.requests).parse().unwrap();
        self.contest.cluster.sim_mut().add(
            &pid,
            Box::new(move |_| Box::new(OperatorCommand { master: master.clone(), request: request.clone() })),
        );
    }

    /// Returns the GPUs of the jobs whose names start with a text.
    fn gpus_of(&self, start: &str) -> u64 {
        let Some(master) = self.contest.cluster.master() else { return 0 };
        let records = master.machine().frameworks().values().flat_map(|framework| framework.tasks.values());
        let own = records.filter(|record| record.uses_resources() && record.task.name.starts_with(start));
        own.map(|record| record.task.resources.gpus().millis()).sum::<u64>() / 1000
    }

    fn scheduler(&self) -> Option<&Jobs> {
        let sim = self.contest.cluster.sim();
        sim.running_hosts().find_map(|pid| sim.host::<JobsHost>(pid))?.machine()
    }

    /// Returns the agents that `meseta host list` shows as degraded.
    fn degraded_agents(&self) -> Vec<AgentId> {
        let notices = self.scheduler().map(views::host_conditions).unwrap_or_default();
        let degraded = notices.into_iter().filter(|notice| notice.kind == ConditionKind::Degraded);
        degraded.map(|notice| notice.agent_id).collect()
    }

    fn reactivate_degraded_agents(&mut self) {
        for agent_id in self.degraded_agents() {
            self.request(OperatorRequest::ReactivateAgent { agent_id });
        }
    }

    fn submit_random_job(&self, number: usize, random: &mut Random) {
        let role = random.pick(&["ml", "web", "web"]).unwrap();
        let class = random.pick(&["scavenger", "normal"]).unwrap();
        let gpus = random.pick(&["0", "0.5", "1", "4", "8"]).unwrap();
        let further = random.pick(&["", "array='1-2'"]).unwrap();
        let seconds = 5 + random.below(20);
        self.contest.submit(&format!(
            "name='{role}-{class}-{number}';role='{role}';class='{class}';command='sleep {seconds}';{further};\
             resources={{cpus=1,mem=32,gpus={gpus}}};restart.max_delay='4s'"
        ));
    }

    fn inject_random_fault(&mut self, random: &mut Random) {
        let cluster = &mut self.contest.cluster;
        let servers = cluster.agents().filter(|(_, host)| !host.machine().config().gpus.is_empty());
        let servers = Vec::from_iter(servers.map(|(pid, host)| (pid.clone(), host.disk().clone())));
        let Some((agent, disk)) = random.pick(&servers) else { return };
        if random.chance(500) {
            return disk.set_gpu_error(true);
        }
        let master = cluster.master().map(|master| master.pid().clone());
        let process = master.filter(|_| random.chance(300)).unwrap_or(agent).address();
        cluster.inject(Fault::Crash { process });
        cluster.inject(Fault::Restart { process });
    }

    /// Returns the reason why the cluster is not yet idle and healthy after this number of jobs.
    fn unfinished_work(&self, submitted: usize) -> Option<String> {
        let Some(jobs) = self.scheduler().filter(|jobs| jobs.tables().jobs.iter().count() == submitted)
        else {
            return Some("the scheduler lacks jobs".to_owned());
        };
        if let Some((name, _)) =
            jobs.tables().jobs.iter().find(|(_, job)| job.result() != Some(JobResult::Succeeded))
        {
            return Some(format!("{:?}", views::last_changes(jobs, name)));
        }
        let has_error = self.contest.cluster.agents().any(|(_, host)| host.disk().has_gpu_error());
        (has_error || !self.degraded_agents().is_empty()).then(|| "a GPU is out of service".to_owned())
    }
}

#[test]
fn master_accepts_the_loan_of_a_guarantee_and_its_owner_gets_it_back() {
    for seed in 0..3 {
        let mut lab = GpuLab::new(seed);
        for (name, fields, expected) in [
            ("sweep", "role='web';class='scavenger';array='1-9'", [16, 0, 0]),
            ("greedy", "role='web';array='1-4'", [8, 8, 0]),
            ("train", "role='ml';array='1-2'", [0, 8, 8]),
        ] {
            lab.contest.submit(&format!(
                "name='{name}';{fields};command='sleep 1000';resources={{cpus=1,mem=32,gpus=4}}"
            ));
            lab.contest.run(45);
            let used = ["sweep", "greedy", "train"].map(|job| lab.gpus_of(job));
            assert_eq!(used, expected, "seed {seed}, after {name}");
        }
    }
}

#[test]
fn random_jobs_succeed_and_leave_the_guarantee_while_gpus_and_daemons_fail() {
    const JOBS: usize = 12;
    const SECONDS_PER_STEP: usize = 4;
    const MAX_STEPS: usize = 300;
    for seed in seeds(0..2) {
        let mut lab = GpuLab::new(seed);
        let random = &mut Random::new(!seed);
        for step in 0.. {
            if step < JOBS {
                lab.submit_random_job(step, random);
            }
            if step < 2 * JOBS && random.chance(300) {
                lab.inject_random_fault(random);
            }
            // The operator sees a failed GPU only as a condition of its host.
            if random.chance(200) {
                lab.reactivate_degraded_agents();
            }
            lab.contest.run(SECONDS_PER_STEP);
            assert!(lab.gpus_of("web-normal") <= 8, "seed {seed}: only scavengers may use the guarantee");
            match lab.unfinished_work(JOBS) {
                None if step >= 2 * JOBS => break,
                reason => assert!(step < MAX_STEPS, "seed {seed}: {reason:?}"),
            }
        }
    }
}
