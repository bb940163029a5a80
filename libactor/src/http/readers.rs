//! Decoding of request bodies. Large ones are decoded on other threads, so that actors are not delayed.

use std::sync::OnceLock;

use crate::limits::HTTP_LARGE_BODY_BYTES;
use crate::turns::Turns;

/// Decodes bodies and limits how many large ones are decoded at a time. Create one per process and purpose,
/// in a `static`.
#[derive(Debug)]
pub struct Readers {
    threads: usize,
    turns: OnceLock<Turns<Option<String>>>,
}

impl Readers {
    /// Creates a reader with a number of threads. A client that has none of them can get [another one](Turns).
    pub const fn new(threads: usize) -> Self {
        Self { threads, turns: OnceLock::new() }
    }

    /// Returns the result of `read` for a body of this size, or `None` if `read` has panicked or the runtime
    /// has shut down.
    pub async fn read<T, F>(&'static self, bytes: usize, read: F) -> Option<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        self.read_for(None, bytes, read).await
    }

    /// As [`Self::read`], for the body of a named client. Waiting clients get the threads in turn.
    pub async fn read_for<T, F>(&'static self, client: Option<&str>, bytes: usize, read: F) -> Option<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        if bytes <= HTTP_LARGE_BODY_BYTES {
            return Some(read());
        }
        let turns = self.turns.get_or_init(|| Turns::new(self.threads, self.threads));
        let reader = turns.acquire(client.map(str::to_owned)).await;
        let done = tokio::task::spawn_blocking(move || {
            // Held while the thread works, even if its caller has given up.
            let _reader = reader;
            read()
        });
        done.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn only_large_bodies_are_decoded_on_another_thread() {
        static READERS: Readers = Readers::new(1);
        let here = thread::current().id();
        let id = || thread::current().id();
        assert_eq!(READERS.read(HTTP_LARGE_BODY_BYTES, id).await, Some(here));
        assert_ne!(READERS.read(HTTP_LARGE_BODY_BYTES + 1, id).await, Some(here));
    }

    #[tokio::test]
    async fn slow_body_of_one_client_does_not_delay_another_client() {
        static READERS: Readers = Readers::new(1);
        let (finish, finished) = std::sync::mpsc::sync_channel(1);
        let slow = READERS.read_for(Some("bob"), usize::MAX, move || finished.recv());
        let other = READERS.read_for(Some("alice"), usize::MAX, move || finish.send(()));
        assert_eq!(tokio::join!(biased; slow, other), (Some(Ok(())), Some(Ok(()))));
    }
}
