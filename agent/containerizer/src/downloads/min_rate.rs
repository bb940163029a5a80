//! Ends downloads that trickle. A timeout for each read does not: a server could occupy a place for ever.

use std::io::{self, Read};
use std::time::Duration;

use libactor::Clock;

/// Time within which a server must send [`MIN_BYTES`]. Only the time spent waiting for the server counts. Not in Mesos.
const WINDOW: Duration = Duration::from_secs(120);
/// About a kilobyte a second. Not in Mesos.
const MIN_BYTES: usize = 128 << 10;

/// A response body that fails if it arrives too slowly.
pub(crate) struct MinRate<R> {
    body: R,
    clock: Clock,
    waited: Duration,
    received_bytes: usize,
}

impl<R> MinRate<R> {
    pub(crate) fn new(body: R) -> Self {
        Self { body, clock: Clock::real(), waited: Duration::ZERO, received_bytes: 0 }
    }
}

impl<R: Read> Read for MinRate<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.waited > WINDOW {
            return Err(io::Error::other(format!(
                "the server is too slow: it has sent {} bytes in {} seconds",
                self.received_bytes,
                self.waited.as_secs()
            )));
        }
        let start = self.clock.now();
        let count = self.body.read(buffer)?;
        self.waited += self.clock.now().since(start);
        self.received_bytes += count;
        if self.received_bytes >= MIN_BYTES {
            self.waited = Duration::ZERO;
            self.received_bytes = 0;
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends this number of bytes each second.
    struct SlowServer(Clock, usize);

    impl Read for SlowServer {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.advance(Duration::from_secs(1));
            Ok(self.1.min(buffer.len()))
        }
    }

    #[test]
    fn trickling_download_fails_and_a_slow_one_completes() {
        let download = |rate| {
            let clock = Clock::manual(Clock::real().now());
            let body = MinRate { clock: clock.clone(), ..MinRate::new(SlowServer(clock, rate)) };
            io::copy(&mut body.take(1 << 20), &mut io::sink()).map_err(|error| error.to_string())
        };
        assert_eq!(download(2), Err("the server is too slow: it has sent 242 bytes in 121 seconds".into()));
        assert_eq!(download(2048), Ok(1 << 20));
    }
}
