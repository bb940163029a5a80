//! Bounds and timeouts of the scheduler. Those of a single job are in [`api::job_file::limits`].

use std::ops::RangeInclusive;
use std::time::Duration;

/// Number of instances of a service whose addresses each of its tasks receives. A few suffice to join a cluster, and
/// complete lists would grow with the square of the service's size.
pub(crate) const MAX_LISTED_PEERS: u32 = 16;

/// Time after a recovery within which a new job may be a lost one, with finished tasks or with a volume on a missing agent.
pub(crate) const LOST_JOB_PERIOD: Duration = Duration::from_secs(7 * 86_400);

/// Maximum number of unfinished jobs and of groups in the team `default`. Other teams have their limits in the policy.
pub(crate) const MAX_JOBS: u64 = 1_000_000;
/// Maximum number of roles of the framework. Its description stays valid even if each has the longest name.
pub(crate) const MAX_ROLES: usize = 900;
/// Number of roles after which a pass launches nothing more, because the framework must have all of them at once.
pub(crate) const MAX_PASS_ROLES: usize = MAX_ROLES / 2;
/// Maximum number of roles that the framework retains for one submitter in a team, other than the administrators.
pub(crate) const MAX_OWN_ROLES: usize = 32;
/// Size of the history of the team `default` above which the oldest part is removed early, in bytes.
pub(crate) const HISTORY_BYTES: u64 = 64 << 20;
/// Time for which an ended job stays in memory, unless its team runs out of space. Slurm's default is half as long.
pub(crate) const MIN_HISTORY: Duration = Duration::from_secs(600);
/// Size of a team's ended batch jobs and tasks that stay in memory for longer, in bytes.
pub(crate) const RECENT_WORK_BYTES: u64 = 4 << 20;
/// Size of all records above which each team is limited to an equal part of this size, in bytes.
pub(crate) const CROWDED_BYTES: u64 = 768 << 20;
/// Size of all records above which only administrators can add to them, in bytes.
pub(crate) const MAX_STORED_BYTES: u64 = 1 << 30;
/// Further space for administrators, in bytes. The store allows 1.25 GiB in all.
pub(crate) const ADMIN_RESERVE_BYTES: u64 = 64 << 20;
/// Maximum size of the descriptions of a gang's containers, which are all launched at once, in bytes.
pub(crate) const MAX_GANG_BYTES: u64 = 128 << 20;
/// Number of members up to which each member of a gang receives the list of all hosts, and the history retains that list.
/// The list must fit into a variable and into a record, and its copies grow with the square of the gang's size.
pub(crate) const MAX_LISTED_HOSTS: u32 = 1000;
/// Number of a pool's tasks for which its submission checks that they fit together.
pub(crate) const MAX_CHECKED_POOL_TASKS: u32 = 1000;
/// Estimated size of one host in the variables that list the members of a gang, in bytes.
pub(crate) const GANG_HOST_BYTES: u64 = 64;
/// Number of attempts to fit a task on an agent, after which a submission stops searching for its number of nodes.
pub(crate) const MAX_SPREAD_EXAMINATIONS: usize = 20_000;
/// Maximum number of a team's host names and ports at load balancers, besides the ports that it was granted.
pub(crate) const MAX_TEAM_ROUTES: u64 = 1000;
/// Number of versions of a job that are retained. Source: Marathon.
pub(crate) const MAX_VERSIONS: usize = 50;
/// Number of ended tasks of a job that are retained, besides those with unfetched results.
pub(crate) const MAX_ENDED_TASKS: usize = 1000;
/// Default time for which the unread output of a batch task is kept.
pub const DEFAULT_OUTPUT_TIME: Duration = Duration::from_hours(24);
/// Size up to which each stream of a batch task is kept whole, in bytes, unless the task requests a larger disk.
pub(crate) const KEPT_OUTPUT_BYTES: u64 = 1 << 30;
/// Number of ended attached jobs of each owner that are retained, besides those that have just ended.
pub(crate) const MAX_ENDED_ATTACHED: usize = 100;
/// Number of runs of a scheduled job that are retained, and that may be active at once.
pub(crate) const MAX_RUNS: usize = 100;
/// Number of events of a job that are retained.
pub(crate) const MAX_EVENTS: usize = 30;
/// Maximum length of a task's stored message, in characters.
pub const MAX_MESSAGE_CHARS: usize = 400;
/// Number of array tasks that may wait for a retry before no further one starts.
pub(crate) const MAX_RETRYING: usize = 1000;
/// Time that the other members of a gang get to end by themselves after rank 0 has succeeded.
pub(crate) const RANK_PATIENCE: Duration = Duration::from_secs(5);
/// Maximum size of an array whose single tasks other jobs can wait for. Its record has all its failed indices.
pub(crate) const MAX_FOLLOWED_TASKS: u32 = 10_000;
/// Number of ranges of finished positions up to which a cancellation may split an array.
pub(crate) const MAX_CANCELLED_RANGES: usize = 1000;
/// Maximum number of ranges of indices in one row. Its record must fit into a value of the store.
pub(crate) const MAX_ROW_RANGES: usize = 1000;
/// Job numbers that a restored cluster skips, because the lost state may have used them.
pub(crate) const SKIPPED_NUMBERS: u64 = 1_000_000;
/// Maximum number of tasks that are launched or reconciled in one turn. A driver queues at most 4,096
/// replies.
pub(crate) const TASKS_PER_TURN: usize = 2000;
/// Size of the descriptions of new tasks after which no further one is launched in the same turn, in bytes.
pub(crate) const LAUNCH_BYTES_PER_TURN: u64 = 8 << 20;
/// Pause after a pass that has launched as much as one turn may, so that the master can keep up.
pub(crate) const FULL_TURN_PAUSE: Duration = Duration::from_millis(50);
/// Number of visits of agents and jobs after which a pass launches nothing more, and a plan ends.
pub(crate) const MAX_PASS_STEPS: u64 = 500_000;
/// Number of such visits up to which a pass or a forecast is repeated after every change.
pub(crate) const FREE_STEPS: u64 = 4000;
/// Pause after a pass for each further visit. A visit takes about a fifth of that time.
pub(crate) const PAUSE_PER_STEP: Duration = Duration::from_micros(5);
/// Longest pause after a pass.
pub(crate) const MAX_PASS_PAUSE: Duration = Duration::from_secs(2);
/// Time for which a forecast is reused, for each further visit that it has needed.
pub(crate) const FORECAST_AGE_PER_STEP: Duration = Duration::from_micros(50);
/// Longest time for which a forecast is reused after a change. Source: the interval of Slurm's backfill.
pub(crate) const MAX_FORECAST_AGE: Duration = Duration::from_secs(30);
/// Number of visits after which a forecast no longer alternates between owners.
pub(crate) const MAX_FORECAST_STEPS: u64 = 1_000_000;
/// Number of the first jobs of the queue that a question about one job predicts.
pub(crate) const FORECAST_JOBS: usize = 2000;
/// Number of the first jobs that the list of the queue predicts.
pub(crate) const LISTED_FORECAST_JOBS: usize = 10 * FORECAST_JOBS;
/// Number of agents with GPUs, and of those without, that a question about one job inspects.
pub(crate) const FORECAST_AGENTS: usize = 2000;
/// A gang with more members that does not fit on those agents takes so many of them that later jobs get no estimate.
pub(crate) const FORECAST_LARGE_GANG: usize = FORECAST_AGENTS / 2;
/// Number of the first groups for which a forecast inspects the agents.
pub(crate) const FORECAST_SHAPES: usize = 32;
/// Number of agents that a start or a reservation compares, beyond those that it needs.
pub(crate) const COMPARED_AGENTS: usize = 32;
/// Number of agents with one attribute up to which a search sorts them instead of using the indexes of all agents.
pub(crate) const MAX_SORTED_AGENTS: usize = 256;
/// Number of starts of a job that share the result of one long search.
pub(crate) const SHORTLIST_STARTS: usize = 64;
/// Maximum number of agents whose obstacles an explanation lists.
pub(crate) const MAX_EXPLAINED_AGENTS: usize = 256;
/// Number of changes of agents after which a job is tested on all agents again, instead of on the changed ones.
pub(crate) const MAX_AGENT_CHANGES: usize = 1024;
/// Maximum number of reservations.
pub(crate) const MAX_RESERVATIONS: usize = 32;
/// Number of jobs of one member and tier for which a pass tries to reserve agents.
pub(crate) const MAX_OWN_RESERVATIONS: usize = 4;
/// Number of jobs that find only reserved agents, after which a pass makes no further reservation.
pub(crate) const MAX_FAILED_RESERVATIONS: usize = 32;
/// Further jobs for the same kind of agents get reservations while one of this many agents is reserved at most.
pub(crate) const RESERVED_PART: usize = 8;
/// Time after a failover in which no job overtakes a reservation whose agents have not all returned.
pub(crate) const RESERVATION_RECOVERY: Duration = Duration::from_secs(15);
/// Interval in which a new leader checks whether it can judge the loans of guarantees yet.
pub(crate) const LOAN_REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// Longest time for which an instance with GPUs waits for scavengers, in order to join other services on their agent.
pub(crate) const MAX_PACKING_DELAY: Duration = Duration::from_secs(60);
/// The part of an agent's CPUs and memory that belongs to its GPUs by default, in percent. The rest lets a small service
/// run beside a job with all GPUs.
pub(crate) const DIVIDED_PERCENT: u8 = 90;
/// Shortest time for which a preemptible task starts on reserved resources.
pub(crate) const MIN_SCAVENGED_TIME: Duration = Duration::from_secs(10);
/// Longest grace of a preempted task. Otherwise a job could escape preemption by its `kill_grace`.
pub(crate) const MAX_PREEMPTION_GRACE: Duration = Duration::from_secs(3600);
/// Time by which a pool can exceed its maximum time if its client does not renew its lease.
pub(crate) const POOL_OVERRUN: Duration = Duration::from_secs(60);
/// Maximum number of further agents on which one pass preempts tasks for a group.
pub(crate) const MAX_PREEMPTED_AGENTS: usize = 256;
/// First pause after the master has refused a launch.
pub(crate) const MIN_CONFLICT_PAUSE: Duration = Duration::from_millis(50);
/// Longest pause after the master has refused a launch.
pub(crate) const MAX_CONFLICT_PAUSE: Duration = Duration::from_secs(3);
/// Time for which active tasks are charged in advance. Source: the period of Slurm's fair share.
pub(crate) const SHARE_LOOKAHEAD: Duration = Duration::from_secs(300);
/// Number of half-lives without a task after which the record of a share is removed.
pub(crate) const FORGOTTEN_AFTER_HALF_LIVES: u32 = 16;
/// Wait after which a job moves ahead of fair share. Each promoted task of its owner adds the same wait again.
pub(crate) const AGE_STEP: Duration = Duration::from_secs(86_400);
/// Number of these steps beyond which fair share decides again between old jobs.
pub(crate) const MAX_AGE_STEPS: u32 = 8;
/// An owner is dominant above one of this many parts of the recent use of all waiting owners.
pub(crate) const DOMINANT_PART: u128 = 3;
/// An owner is a newcomer beside those who have used this many times as much.
pub(crate) const NEWCOMER_PART: u128 = 100;
/// Number of an owner's waiting jobs above which they are a flood.
pub(crate) const FLOOD_JOBS: usize = 16;
/// Length of a handover period of large jobs, as a multiple of the time in which their agents were emptied.
/// The agents are about half idle in that time, so a whole handover period loses 7 % of their capacity.
pub(crate) const HANDOVER_PER_DRAIN: u32 = 6;
/// Longest time after which a handover period accepts no further job.
pub(crate) const MAX_HANDOVER_PERIOD: Duration = Duration::from_secs(2 * 86_400);
/// Number of groups of an equivalence class that find no room, after which a quick pass skips the others.
pub(crate) const EQUIVALENCE_DEPTH: usize = MAX_OWN_RESERVATIONS;
/// Number of members with waiting jobs up to which each pass tries the jobs of all of them.
pub(crate) const MAX_UNRANKED_MEMBERS: usize = 256;
/// Number of equivalence classes of a ranking that find no room, after which a quick pass skips the others. The pass also
/// tries as many teams.
pub(crate) const RANKING_DEPTH: usize = MAX_RESERVATIONS;
/// Time after the end of a promoted task in which fair share can give its resources to the next job.
pub(crate) const PROMOTION_PAUSE: Duration = Duration::from_secs(10);
/// Default of `--service_ports`. It ends below the ports of PyTorch, those that agents offer, and the ephemeral ones.
pub(crate) const TEAM_SERVICE_PORTS: RangeInclusive<u16> = 1024..=29_000;
/// Service ports that are assigned automatically. Source: Marathon.
pub const SERVICE_PORTS: RangeInclusive<u16> = 10_000..=20_000;
/// Minimum delay after a failed launch.
pub(crate) const MIN_LAUNCH_DELAY: Duration = Duration::from_secs(1);
/// Maximum pause of a batch job after failed launches.
pub(crate) const MAX_LAUNCH_PAUSE: Duration = Duration::from_secs(60);
/// Time after the start of a task within which its loss counts as a failed launch.
pub(crate) const SHORT_RUN: Duration = Duration::from_secs(10);
/// Number of failures in a row from which a service is failing, a job leaves an agent, or an agent is put in quarantine.
pub(crate) const REPEATED_FAILURES: u32 = 3;
/// Number of failures of a batch task that count as faults of the cluster. The task itself may be their cause.
pub(crate) const MAX_EXCUSED_FAULTS: u32 = 10;
/// Time after the first failed launch of a job in which further ones use up no retry, on whichever agent.
pub(crate) const LAUNCH_PATIENCE: Duration = Duration::from_secs(3);
/// Number of agents after whose failed launches a job counts as failing everywhere.
pub(crate) const TRIED_AGENTS: usize = 5;
/// The same for a job whose user is waiting at a terminal.
pub(crate) const TRIED_AGENTS_ATTACHED: usize = 2;
/// Maximum number of agents whose failed launches are remembered for a job.
pub(crate) const MAX_TROUBLED_AGENTS: usize = 64;
/// Time for which they are remembered.
pub(crate) const FAULT_MEMORY: Duration = Duration::from_secs(30 * 60);
/// Number of agents of earlier attempts that a retry avoids.
pub(crate) const MAX_AVOIDED_AGENTS: usize = 3;
/// Number of ranges of failed elements up to which a job stores the answers of its dependencies independently.
pub(crate) const MAX_REPEATED_RANGES: usize = 1024;
/// Time without any launch of its job after which a retry accepts an agent on which it has failed.
pub(crate) const RETRY_PATIENCE: Duration = Duration::from_secs(30 * 60);
/// Time between the checks whether another agent is still worth that wait.
pub(crate) const RETRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which launches may fail for free, if the agent's report points to a server or to the host.
pub(crate) const OUTAGE_PATIENCE: Duration = Duration::from_secs(24 * 3600);
/// The same if only other launches speak for the job. Its user may have deleted a file since.
pub(crate) const DOUBTFUL_PATIENCE: Duration = Duration::from_secs(3600);
/// Time between the probes of all jobs that wait for the same outage.
pub(crate) const PROBE_SPACING: Duration = Duration::from_secs(1);
/// Longest time between two probes of one job.
pub(crate) const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(600);
/// Time for which the failed launch of a sound job speaks for other jobs.
pub(crate) const WITNESS_MEMORY: Duration = Duration::from_secs(180);
/// Number of needs of successful launches that are remembered at least.
pub(crate) const PROVEN_NEEDS: usize = 50_000;
/// Number of jobs whose stored starts a new leader reads at its first failed launch.
pub(crate) const MAX_RECALLED_JOBS: usize = 5000;
/// Default time for which a job that must not start twice waits for an unreachable agent.
pub(crate) const NO_REQUEUE_PATIENCE: Duration = Duration::from_secs(600);
/// Time for which the late result of a replaced task can still count.
pub(crate) const ABANDONED_MEMORY: Duration = Duration::from_secs(14 * 86_400);
/// Maximum size of the stored record of a host, in bytes.
pub(crate) const MAX_HOST_RECORD_BYTES: u64 = 64 << 10;
/// Maximum size of all these records, in bytes. Further ones last only as long as their leader.
pub(crate) const MAX_INVENTORY_BYTES: u64 = 16 << 20;
/// Length of the first quarantine of an agent.
pub(crate) const MIN_QUARANTINE: Duration = Duration::from_secs(5 * 60);
/// Maximum length of a quarantine, and of the probation after it.
pub(crate) const MAX_QUARANTINE: Duration = Duration::from_secs(3600);
/// Time that an agent gets after its return to report its unreachable tasks.
pub(crate) const RETURN_PATIENCE: Duration = Duration::from_secs(30);
/// Time after the end of its maintenance for which a host without an agent stays in the inventory.
pub(crate) const RETURN_FROM_MAINTENANCE: Duration = Duration::from_secs(3600);
/// Time after which a kill is repeated.
pub(crate) const KILL_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which an unanswered reconciliation or a rejected subscription is repeated.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the reconciliation of all tasks, and of the removal of old history.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Number of waiting and ended jobs that a new leader reviews in one turn. They delay requests by some milliseconds.
pub(crate) const FIRST_REVIEWS_PER_TURN: usize = 500;
/// Number of waiting jobs that a new leader decodes in one turn. They delay services by some milliseconds.
pub const DECODED_JOBS_PER_TURN: usize = 250;
/// Size of the records after which it decodes no further job in that turn, in bytes.
pub(crate) const DECODED_BYTES_PER_TURN: usize = 1 << 20;
/// Number of visits of records and agents up to which a job is reviewed after every change.
pub(crate) const FREE_REVIEW_VISITS: u64 = 2000;
/// Pause after a more expensive review, for each of its visits. It is several times as long as a lookup in a large map.
pub(crate) const REVIEW_PAUSE_PER_VISIT: Duration = Duration::from_nanos(500);
/// Longest pause after a review. It can delay the kills of that job, and the starts of all jobs.
pub(crate) const MAX_REVIEW_PAUSE: Duration = Duration::from_millis(500);
/// Time between two checks whether a drain may stop an instance with data.
pub(crate) const DRAIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time that a new instance waits for resources before an old one is stopped to make room.
pub(crate) const ROOM_DELAY: Duration = Duration::from_secs(5);
/// Time that tasks wait for the first task of their version to report the digests of its images. That task
/// may hang.
pub(crate) const DIGEST_WAIT: Duration = Duration::from_secs(60);
/// Delay after which a scheduled time counts as missed. A failover takes much less.
pub(crate) const MISSED_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of runs that a team's intervals below a minute start in a minute. Its schedules with parents have
/// the same rate once more.
pub(crate) const MAX_TEAM_RUNS_PER_MINUTE: u64 = 600;
/// Time by which the schedules with parents of a team may be ahead of their rate.
pub(crate) const DEPENDENT_RUNS_BURST: Duration = Duration::from_secs(600);
/// Difference between the clocks of two leaders up to which a schedule waits instead of repeating runs. The
/// new leader cannot know which clock is right.
pub(crate) const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);
/// Time by which a stored time may be in the future without a correction.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_secs(10);
/// Time by which a single run may have started early without being repeated at its right time. Source: cron.
pub(crate) const MAX_EARLY_RUN: Duration = Duration::from_secs(3 * 3600);
/// Time after a failover or a change of the clock in which no history expires, so that NTP can correct the
/// clock.
pub(crate) const CLOCK_PROBATION: Duration = Duration::from_secs(3600);
/// Longest time until the scheduler notices that the clock was set.
pub(crate) const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval in which the changes of the cluster are read while jobs wait for resources.
pub(crate) const WAITING_AGENTS_INTERVAL: Duration = Duration::from_millis(100);
/// Interval in which the changes of the cluster are read at other times.
pub(crate) const AGENTS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which the growth or removal of a volume waits to be sent, and then for its result. Not in Mesos.
pub(crate) const VOLUME_ORDER_TIME: Duration = Duration::from_secs(10);
/// Maximum number of such calls in progress. Not in Mesos.
pub(crate) const MAX_DISK_CALLS: usize = 64;
/// Maximum number of such calls for one team. Not in Mesos.
pub(crate) const MAX_TEAM_DISK_CALLS: usize = 8;
/// Maximum pause after a failed call for a disk. Not in Mesos.
pub(crate) const MAX_DISK_PAUSE: Duration = Duration::from_secs(30);
/// Number of failed attachments after which a task gives up its agent. Not in Mesos.
pub(crate) const DISK_ATTEMPTS: u32 = 5;
/// Maximum number of events of all teams in the log.
pub(crate) const MAX_LOGGED_EVENTS: usize = 10_000;
/// Number of events that are removed together when the log is full.
pub(crate) const EVENTS_PER_TRIM: usize = 100;
/// Number of failed tasks of a batch job that get events.
pub(crate) const MAX_LOGGED_BATCH_FAILURES: u64 = 10;
/// Time for which a service must lack instances, or have all again, before that is reported.
pub(crate) const SHORTAGE_PATIENCE: Duration = Duration::from_secs(30);
/// Interval in which a lasting shortage is reported again.
pub const SHORTAGE_REMINDER: Duration = Duration::from_secs(12 * 3600);
/// Maximum number of receivers from the job files of one team.
pub(crate) const MAX_JOB_RECEIVERS: usize = 100;
/// Number of a team's undelivered events above which new ones are dropped.
pub(crate) const MAX_TEAM_NOTICES: u64 = 2000;
/// Number of undelivered events that each receiver can have nevertheless.
pub(crate) const GUARANTEED_NOTICES: usize = 20;
/// Time after which an undelivered event is given up.
pub(crate) const NOTICE_LIFETIME: Duration = Duration::from_secs(86_400);
/// Maximum number of events in one notification. With 1,000 characters each, they fit into a message of Slack.
pub(crate) const EVENTS_PER_MESSAGE: usize = 40;
/// Maximum number of deliveries under way. Each has a thread.
pub(crate) const MAX_DELIVERIES: usize = 128;
/// Maximum number of these deliveries for one team.
pub(crate) const TEAM_DELIVERIES: usize = 4;
/// Time between two requests to a webhook, and after the first failure. Source: the rate limit of Slack.
pub(crate) const MIN_DELIVERY_PAUSE: Duration = Duration::from_secs(1);
/// Longest time between two attempts of a delivery.
pub(crate) const MAX_DELIVERY_PAUSE: Duration = Duration::from_secs(60);
/// Time between two mails of a team to one mailbox. Further events are collected meanwhile.
pub(crate) const MAIL_PAUSE: Duration = Duration::from_secs(30);
/// Maximum number of mailboxes to which a team can write within that time.
pub(crate) const MAX_TEAM_MAILBOXES: usize = 250;
/// Maximum number of jobs with series of their own in one response of `/metrics`.
pub(crate) const MAX_METRIC_JOBS: usize = 5000;
/// Maximum number of teams in such a response.
pub(crate) const MAX_METRIC_TEAMS: usize = 2000;
/// Number of a team's oldest pending jobs among which the longest wait is searched.
pub(crate) const MAX_INSPECTED_WAITS: usize = 1000;

/// Longest time between the warning about an idle job and its stop.
pub(crate) const MAX_IDLE_NOTICE: Duration = Duration::from_secs(600);
/// Time after which an agent's report about an idle task no longer counts.
pub(crate) const IDLE_REPORT_LIFETIME: Duration = protocol::idle::MAX_SAMPLE_INTERVAL.saturating_mul(3);
/// Interval in which the load of a service is compared with its targets.
pub(crate) const SCALING_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum time between two additions of instances, in which the new ones take over load. Source: Kubernetes.
pub(crate) const SCALE_UP_PAUSE: Duration = Duration::from_secs(15);
/// Number of instances that one step may always add. A larger service may double. Source: Kubernetes.
pub(crate) const MIN_SCALING_STEP: u32 = 4;
/// Time for which an instance must have been ready, so that a sample does not cover its start.
pub(crate) const WARM_UP: Duration = protocol::idle::MAX_SAMPLE_INTERVAL;
/// Age from which the traffic that a copy of the ingress has reported is stale.
pub(crate) const TRAFFIC_LIFETIME: Duration = Duration::from_secs(5);
/// Time for which a silent copy of the ingress keeps services from scaling down. It counts as removed afterwards.
pub(crate) const TRAFFIC_SOURCE_MEMORY: Duration = Duration::from_secs(120);
/// Maximum number of copies of the ingress whose traffic counts for a service.
pub(crate) const MAX_TRAFFIC_SOURCES: usize = 2 * MAX_COPIES;
/// Maximum number of groups of tasks in the demand for agents.
pub(crate) const MAX_AGENT_NEEDS: usize = 1000;

/// The disk space that a named volume without a size reserves, in MB.
pub(crate) const UNLIMITED_VOLUME_MB: u64 = 1;
/// Maximum number of jobs of one group that are searched for shared volumes before a volume is placed.
pub(crate) const MAX_VOLUME_NEIGHBORS: usize = 256;
/// Time after which an absent agent without tasks leaves the network `cluster`.
pub(crate) const SUBNET_GRACE: Duration = Duration::from_secs(60);
/// Time for which no other agent gets the subnet of one that has left.
pub(crate) const SUBNET_REST: Duration = Duration::from_secs(3600);
/// Time after which an update of the directory is repeated.
pub(crate) const DIRECTORY_ROUND: Duration = Duration::from_secs(1);
/// Number of agents up to which each change of an agent updates the directory at once.
pub(crate) const FREE_DIRECTORY_AGENTS: usize = 100;
/// Time for which such changes are collected, for each further agent, up to one round. An update encodes all agents.
pub(crate) const DIRECTORY_PAUSE_PER_AGENT: Duration = Duration::from_micros(100);
/// Size of the updates of the directory in one round, in bytes. Further agents wait for the next round.
pub(crate) const DIRECTORY_BYTES_PER_ROUND: usize = 8 << 20;
/// Maximum number of a team's services, aliases, VIPs and permitted teams in the directory. A VIP that lists the
/// addresses of many instances counts several times.
pub(crate) const MAX_TEAM_NETWORK_ENTRIES: usize = 2000;
/// Maximum total size of the different combinations of segments that a team's jobs name. Each entry can be a rule and
/// a set on every host.
pub(crate) const MAX_TEAM_SEGMENT_RULES: usize = 1024;
/// Maximum number of instances outside of the network `cluster` to which one VIP leads.
pub(crate) const MAX_VIP_BACKENDS: usize = 256;
/// Minimum time between a version and an update for new addresses, and between two attempts to deliver files.
pub(crate) const INPUTS_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of a service's tasks that get new files at the same time.
pub(crate) const MAX_FILE_ORDERS: usize = 16;

/// Time for which the scheduler refuses a version that has caused a panic.
pub(crate) const PANIC_MEMORY: Duration = Duration::from_secs(600);
/// Maximum number of such versions.
pub(crate) const MAX_RECENT_PANICS: usize = 256;
/// Bytes of compiled patterns that count as one stored byte of their team.
pub(crate) const PATTERN_BYTES_PER_STORED_BYTE: u64 = 16;
/// Time without a sign of its client after which the replacement of volumes is cancelled.
pub(crate) const REPLACEMENT_LEASE: Duration = Duration::from_secs(60);
/// Longest pause after the backup of a volume has failed.
pub(crate) const BACKUP_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// Maximum number of released network disks that are recorded, so that no recovery adopts them again.
pub const MAX_DISK_RELEASES: usize = 1000;

/// Maximum number of records of steps that one team adds to accounting in a [`STEP_BUDGET_PERIOD`]. They take about 3 MB.
pub(crate) const MAX_TEAM_STEP_RECORDS: usize = 10_000;
/// The time after which [`MAX_TEAM_STEP_RECORDS`] is renewed. Healthy masters empty the outbox within it.
pub(crate) const STEP_BUDGET_PERIOD: Duration = Duration::from_secs(10);

// The ingress. A copy is one of its load balancers.
/// Time after which the leader forgets a silent copy.
pub(crate) const REPORT_LIFETIME: Duration = Duration::from_secs(10);
/// Maximum number of copies whose reports the leader holds.
pub(crate) const MAX_COPIES: usize = 1000;
/// Maximum number of a team's addresses. HAProxy compares the requests for other teams with them too.
pub(crate) const MAX_TEAM_ADDRESSES: usize = 2000;
/// Maximum size of a team's routes and labels for load balancers, in bytes. Each copy reads them in each poll.
pub(crate) const MAX_TEAM_ROUTE_BYTES: usize = 1 << 20;
/// Number of a job's addresses after which its other host names are not listed.
pub(crate) const MAX_ADDRESSES: usize = 1024;
/// Interval in which the scheduler checks whether a stopping instance has finished its streams.
pub(crate) const STREAM_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum length of a line in an access log, in bytes.
pub const MAX_ACCESS_LINE_BYTES: usize = 1024;
/// Maximum size of the access log of one service, in bytes.
pub(crate) const MAX_SERVICE_ACCESS_BYTES: usize = 2 << 20;
/// Maximum size of all access logs at the leader, in bytes.
pub(crate) const MAX_STORED_ACCESS_BYTES: usize = 64 << 20;

/// Maximum size of the reports about the actors of one team, in bytes. That suffices for about 400 large pools.
pub(crate) const MAX_TEAM_ACTOR_BYTES: usize = 8 << 20;
/// Number of slow handlers, and of broken connections, that the status of a job names. It counts the others.
pub(crate) const MAX_NAMED_ACTOR_PROBLEMS: usize = 3;
/// Time after the last request for a search for which a pool continues to answer that search.
pub(crate) const ACTOR_SEARCH_LIFETIME: Duration = Duration::from_secs(15);
/// Age from which a report about actors is marked as outdated.
pub(crate) const STALE_ACTOR_REPORT: Duration = Duration::from_secs(30);

/// Time after SIGKILL after which an instance that has not exited counts as stuck.
pub(crate) const KILL_PATIENCE: Duration = Duration::from_secs(20);

/// Time after which a batch task that has not started its command yet is the reason why its job waits.
pub(crate) const SLOW_START: Duration = Duration::from_secs(20);
/// Number of the oldest starting tasks of a job among which a slow one is searched.
pub(crate) const MAX_INSPECTED_STARTS: usize = 16;
