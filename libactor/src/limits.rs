//! All limits of the runtime, with units and reasons.

use std::time::Duration;

/// Default capacity of an actor's mailbox, in deliveries: enough for a burst of a few thousand nodes.
pub const MAILBOX_CAPACITY: usize = 16_384;
/// Maximum number of deliveries that an actor handles before timers and sockets are polled.
pub const MAX_DELIVERIES_PER_TURN: usize = 128;
/// Maximum size of a frame, in bytes: enough for a reregistration with about ten thousand tasks.
pub const MAX_FRAME_BYTES: usize = crate::codec::MAX_FRAME_BYTES;
/// Maximum size of a message body, in bytes: that of a frame minus its head.
pub const MAX_BODY_BYTES: usize = MAX_FRAME_BYTES - 64;
/// Maximum number of messages in the queue to a peer.
pub const PEER_QUEUE_MESSAGES: usize = 16_384;
/// Maximum size of the queue to a peer, in bytes. A message that does not fit waits or is rejected.
pub const PEER_QUEUE_BYTES: usize = 64 << 20;
/// Maximum number of responses and notices in the queue of an accepted connection.
pub const ANSWER_QUEUE: usize = 4096;
/// Maximum number of names in the table of a connection. When the table is full, the writer clears it.
pub const MAX_CONNECTION_NAMES: usize = 4096;
/// Maximum number of links of a connection.
pub const MAX_CONNECTION_LINKS: usize = 16_384;
/// Default limit of the accepted connections of a node. A node with more peers and enough open files configures a higher one.
/// For new connections, the longest silent ones are closed.
pub const MAX_CONNECTIONS: usize = 16_384;
/// Maximum number of peers of a node.
pub const MAX_PEERS: usize = 65_536;
/// Maximum number of frames in one write.
pub const MAX_FRAMES_PER_WRITE: usize = 256;
/// Size from which on a write gets no further frames, in bytes.
pub const WRITE_BYTES: usize = 256 << 10;
/// Maximum number of unacknowledged bytes in each direction of a resumable connection: the default limit of Linux for the
/// send buffer of a socket. Both sides must have the same value.
pub const RESUME_WINDOW_BYTES: usize = 4 << 20;
/// Buffer size of a read from a socket, in bytes.
pub const READ_BYTES: usize = 64 << 10;
/// Buffer size of a read from a pipe, in bytes. Small, because there are thousands of pipes with a few
/// messages per task.
pub const PIPE_READ_BYTES: usize = 2 << 10;
/// Maximum total size of received frames that are incomplete or not handled yet, in bytes. Frames of at most
/// [`SMALL_FRAME_BYTES`] do not count.
pub const RECEIVED_BYTES: usize = 512 << 20;
/// Size up to which frames are limited by the capacity of the mailboxes alone, in bytes.
pub const SMALL_FRAME_BYTES: usize = 4 << 10;
/// Maximum number of metrics that a node can register.
pub const MAX_METRICS: usize = 65_536;

/// Timeout for connecting to a peer.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of steps of TLS handshakes between two turns of the established connections. Each takes up to 2 ms.
pub const MAX_HANDSHAKE_TURNS: usize = 8;
/// Timeout for the preface of a connection, from its first byte.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before a node tries its password again. An impostor can test one guess in each attempt.
pub const PASSWORD_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum length of the login in a preface, in bytes: enough for a JSON Web Token.
pub const MAX_LOGIN_BYTES: usize = 4096;

/// Time to tell a peer that does not respond why its connection is closed.
pub const LAST_FRAME_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the first byte of an accepted connection.
pub const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a frame, from its first byte: 16 MiB at 2 Mbit/s.
pub const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum rate at which the bytes of a frame or a request body must arrive while memory is scarce, in bytes per second.
pub const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// Time that a client has before the minimum rate applies.
pub const SLOW_GRACE: Duration = Duration::from_secs(2);
/// Interval at which connections check the minimum rate.
pub const SLOW_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a frame or body is below the minimum rate.
pub(crate) fn is_too_slow(elapsed: Duration, received: usize) -> bool {
    elapsed > SLOW_GRACE
        && (received as u64) < (elapsed - SLOW_GRACE).as_secs().saturating_mul(MIN_BYTES_PER_SECOND)
}

/// Time after which a peer that accepts no bytes is unreachable.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time for which a connection waits for room in a full mailbox before it drops the message.
pub const MAILBOX_WAIT: Duration = Duration::from_secs(1);
/// Time without traffic and connection after which a peer is forgotten.
pub const PEER_IDLE: Duration = Duration::from_secs(60);
/// First delay between attempts to connect to a peer; doubled up to [`REDIAL_MAX`].
pub const REDIAL_MIN: Duration = Duration::from_millis(50);
/// Maximum delay between attempts to connect to a peer: at most as long as that of leader detection
/// ([`DETECT_RETRY_MAX`]).
pub const REDIAL_MAX: Duration = Duration::from_secs(1);
/// Maximum time for which a node that shuts down waits for its actors to end, and then for its queues to
/// empty.
pub const SHUTDOWN_WAIT: Duration = Duration::from_secs(2);
/// Minimum interval between log lines for incidents of the same kind. The next line has the number of omitted
/// ones.
pub const INCIDENT_LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of nodes with which a detector is configured.
pub const DETECT_ADDRESSES: usize = 64;
/// Maximum number of nodes that a detector watches in addition to the configured ones: twice the size of any
/// usual group.
pub const DETECT_MEMBERS: usize = 16;
/// Maximum number of actors that can subscribe to the leader: more than a large cluster has nodes.
/// Others get a single response.
pub const DETECT_WATCHERS: usize = 131_072;
/// First delay between attempts to watch a node; doubled up to [`DETECT_RETRY_MAX`] and reduced by a random
/// part of up to half.
pub const DETECT_RETRY_MIN: Duration = Duration::from_millis(50);
/// Maximum delay between attempts to watch a node, and thus the approximate time in which a returning node is
/// detected.
pub const DETECT_RETRY_MAX: Duration = Duration::from_secs(1);
/// Timeout for resolving the host name of a node.
pub const DETECT_RESOLVE: Duration = Duration::from_secs(10);
/// Time without response after which a node is watched again; doubled up to [`DETECT_ANSWER_MAX`].
pub const DETECT_ANSWER_MIN: Duration = Duration::from_secs(1);
/// Maximum time after which a node without response is watched again. A frozen node responds when it resumes.
pub const DETECT_ANSWER_MAX: Duration = Duration::from_secs(10);
/// Time after which a responding node is watched again, reduced by a random part of up to half, because
/// announcements can be lost. 50,000 watchers send a thousand messages per second.
pub const DETECT_REFRESH: Duration = Duration::from_secs(60);
/// Maximum number of recent changes that a publisher retains. A subscriber that has missed more receives the whole value.
pub const PUBLISH_HISTORY_CHANGES: usize = 1024;
/// Maximum size of these changes, in bytes.
pub const PUBLISH_HISTORY_BYTES: usize = 1 << 20;

/// Maximum size of an HTTP request's body, in bytes.
pub const MAX_REQUEST_BYTES: usize = 16 << 20;
/// Maximum total size of all HTTP request bodies in memory, in bytes; further requests get status 503.
pub const HTTP_BODIES_BYTES: usize = 256 << 20;
/// Maximum number of HTTP connections: enough for as many clients and tools, and leaves half of all
/// connections to nodes.
pub const HTTP_CONNECTIONS: usize = 8192;
/// Maximum size of an HTTP request's head, in bytes. Cookies can be long; Mesos accepts 80 KiB.
pub const HTTP_HEAD_BYTES: usize = 128 << 10;
/// Maximum number of header fields in an HTTP request.
pub const HTTP_HEAD_FIELDS: usize = 100;
/// Timeout for the head of an HTTP request, from the start of the connection or the end of the previous
/// response.
pub const HTTP_HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the body of an HTTP request, from the end of its head.
pub const HTTP_BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a client that reads nothing of a response is disconnected.
pub const HTTP_WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a client with a rejected request may continue to send. Closing at once could prevent it
/// from reading the response.
pub const HTTP_LINGER: Duration = Duration::from_secs(2);
/// Number of queued bytes of a stream from which on the client must keep reading.
pub const HTTP_STREAM_BYTES: usize = 1 << 20;
/// Time after which a client that reads nothing of a stream has stalled: many round trips of any network.
pub const HTTP_STALLED: Duration = Duration::from_millis(250);
/// Maximum size of a stream's queue, in bytes, unless it is a single chunk: enough for the largest burst of
/// one turn, such as the reconciliation of half a million tasks.
pub const HTTP_STREAM_MAX_BYTES: usize = 256 << 20;
/// Maximum total size of all stream queues of a node, in bytes.
pub const HTTP_STREAMS_BYTES: usize = 512 << 20;
/// Chunk size of a large body, in bytes. A connection sends one chunk before other connections have their
/// turn: copying it to a socket takes some tens of microseconds.
pub const SHARED_CHUNK_BYTES: usize = 64 << 10;
/// Number of such chunks after which another thread writes the rest of a response.
pub const BULK_CHUNKS: u64 = 2;
/// Size up to which a shared body has a `Content-Length`, in bytes, if it is complete before the first head
/// is sent.
pub const SHARED_SMALL_BYTES: usize = 1 << 20;
/// Maximum size of a shared body, in bytes: four times the state of a large cluster (50,000 hosts) as JSON.
pub const SHARED_BODY_BYTES: usize = 2 << 30;
/// Maximum total size of all shared bodies of a process that have readers, in bytes.
pub const SHARED_BODIES_BYTES: usize = 4 << 30;
/// Maximum number of threads that produce or compress bodies. On small hosts, half of the processors: the
/// others are for the cluster and its clients.
pub const HTTP_WORKERS: usize = 4;
/// Size up to which request bodies are decoded on the caller's thread, in bytes: cheaper than using another
/// thread.
pub const HTTP_LARGE_BODY_BYTES: usize = 64 << 10;
/// Minimum size of a body that is compressed for clients that accept gzip, in bytes. Source: Mesos.
pub const GZIP_MIN_BYTES: usize = 1024;
/// Size up to which a body is compressed on the caller's thread, in bytes.
pub const GZIP_INLINE_BYTES: usize = 16 << 10;
/// Maximum length of the path and query of an HTTP request, in bytes: that of the parser.
pub const HTTP_URI_BYTES: usize = 65_534;
/// Maximum number of bytes that are read ahead during a response, in order to detect the end of the
/// connection.
pub const HTTP_AHEAD_BYTES: usize = 64 << 10;
/// Maximum length of a JSONP function name, in bytes.
pub const MAX_JSONP_BYTES: usize = 128;
/// Maximum number of connections of an endpoint to libprocess peers without a link. Replies to unknown clients open them.
pub const LIBPROCESS_UNLINKED_PEERS: usize = 1024;
/// Maximum number of these connections to one host, so that it cannot exclude others.
pub const LIBPROCESS_UNLINKED_PEERS_OF_HOST: usize = 128;
/// Size of the queue to a libprocess peer from which on replies, and all messages to a peer without a link, are rejected, in bytes.
pub const LIBPROCESS_REPLY_QUEUE_BYTES: usize = 64 << 10;
/// Time after which a connection to a libprocess peer without a link is closed, if nothing is sent.
pub const LIBPROCESS_IDLE: Duration = Duration::from_secs(15);
/// Maximum duration of a change of the log level.
pub const MAX_LOG_LEVEL_CHANGE: Duration = Duration::from_secs(365 * 86_400);

/// Maximum number of worker threads that the environment can set, as in libprocess.
pub const MAX_WORKERS: usize = 1024;

/// Maximum number of messages after which a process waits until an actor of another process has handled them.
pub const WINDOW_MESSAGES: usize = 1024;
/// Number of messages in the first such window, while the speed of the actor is unknown.
pub const FIRST_WINDOW_MESSAGES: usize = 32;
/// Time that an actor should need for a window. The mailbox of a slow actor thus stays short enough for an orderly end.
pub const WINDOW_TIME: Duration = Duration::from_secs(2);
/// Size of the messages at which a window ends, in bytes.
pub const WINDOW_BYTES: usize = 4 << 20;
/// Maximum size of the unhandled messages of one process for all actors of another one, in bytes.
pub const PEER_BUDGET_BYTES: usize = 64 << 20;
/// Size of the unsent messages to one actor at which `tell` fails, in bytes.
pub const MAX_UNSENT_BYTES: usize = 64 << 20;
/// Size up to which a queue with nothing under way may send one message beyond [`PEER_BUDGET_BYTES`], in bytes.
pub const SMALL_CALL_BYTES: usize = 4 << 10;
/// Size of the unsent messages to one actor up to which `send` need not wait during an orderly end, in bytes.
pub const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// Maximum number of calls of other processes that wait for room in one mailbox. It allows 128 full windows.
pub const MAX_PARKED_CALLS: usize = 128 * WINDOW_MESSAGES;
/// Number of an actor's `send` calls that may wait for room, until that actor takes no further message itself.
pub const MAX_WAITING_SENDS: u32 = 16;
/// Number of pairs of a sender and an actor for which a process remembers that messages may be lost.
pub const MAX_GAPS: usize = 1 << 17;
/// Maximum number of watches, stops and kilobytes of replies that wait on one node for the handles of other processes.
pub const MAX_REMOTE_WAITS: usize = 1 << 18;
/// Maximum length of the explanation in a rejection, in characters.
pub const MAX_REJECTION_CHARS: usize = 500;
/// Number of processes with which `ask_retrying` loses a request, until it suspects that request of ending them.
pub const MAX_LOST_PROCESSES: usize = 3;
/// Time for which a process retains the empty queue for an actor.
pub const QUEUE_IDLE: Duration = Duration::from_secs(1);
/// Pause before a lost call is repeated.
pub const CALL_RETRY: Duration = Duration::from_millis(50);
/// Time after which a watch or the confirmation of a window is requested again.
pub const LONG_POLL: Duration = Duration::from_secs(30);
/// Time for which a caller waits to learn what an actor of another process is doing, after a timeout.
pub const INSPECTION_WAIT: Duration = Duration::from_millis(200);
/// Time for which an orderly end waits for the futures that the handlers of an actor have begun.
pub const FINISH_WAIT: Duration = Duration::from_secs(5);
/// Number of starts in a row that may fail during an orderly end, until a supervised actor drops its messages.
pub const MAX_FAILED_STARTS: u32 = 4;
/// Pause after the first of these failures. It grows by the same time after each further one.
pub const FAILED_START_PAUSE: Duration = Duration::from_millis(200);
/// Time in which the actors of a node must finish at the end of a program.
pub const ORDERLY_SHUTDOWN: Duration = Duration::from_secs(30);

/// Maximum duration of a test with the attribute `test`. Longer ones fail, so that a lost message does not block them forever.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(90);

/// Maximum size of the large responses that the clients of one [share](crate::security::Policy::share_of) have not read
/// yet, as a multiple of the maximum size of a request's body. A single response can be larger.
pub const SHARE_RESPONSES_FACTOR: usize = 4;
/// Maximum number of open requests, streams and connections of nodes in one [share](crate::security::Policy::share_of).
pub const SHARE_CONNECTIONS: usize = 512;
/// Maximum number of requests of nodes that wait for their replies, in one share. Further ones are not read yet.
pub const SHARE_PENDING_REPLIES: usize = 64;
/// Maximum size of the messages of one share that wait in mailboxes, in bytes. Further ones are not read yet.
pub const SHARE_MESSAGE_BYTES: usize = 2 * MAX_FRAME_BYTES;
/// Maximum number of these messages.
pub const SHARE_MESSAGES: usize = 1024;
