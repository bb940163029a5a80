//! Lets the stages of a stream run at the same time, each on a thread of its own.

use std::io::{self, Cursor, Read};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Size of the parts that one stage passes to the next one, in bytes.
const PART_BYTES: u64 = 256 << 10;
/// Number of parts by which a stage may be ahead of the next one.
const PARTS_AHEAD: usize = 8;

/// The end at which a stage delivers its output.
pub(super) struct StageOutput(SyncSender<io::Result<Vec<u8>>>);

/// The end at which the next stage reads that output, and then its error if it has failed.
pub(super) struct StageInput {
    parts: Receiver<io::Result<Vec<u8>>>,
    current: Cursor<Vec<u8>>,
}

/// Returns the connection between two stages.
pub(super) fn connect() -> (StageOutput, StageInput) {
    let (sender, parts) = sync_channel(PARTS_AHEAD);
    (StageOutput(sender), StageInput { parts, current: Cursor::default() })
}

impl StageOutput {
    /// Passes on a stream until it ends or fails, or until the next stage has dropped its input.
    pub(super) fn pass_on(self, stream: io::Result<impl Read>) {
        let passed = stream.and_then(|mut stream| {
            loop {
                let mut part = Vec::with_capacity(PART_BYTES as usize);
                let count = stream.by_ref().take(PART_BYTES).read_to_end(&mut part)?;
                if count == 0 || self.0.send(Ok(part)).is_err() {
                    return Ok(());
                }
            }
        });
        if let Err(error) = passed {
            // A stage that has dropped its input has an error of its own.
            drop(self.0.send(Err(error)));
        }
    }
}

impl Read for StageInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            let Ok(part) = self.parts.recv() else { return Ok(0) };
            self.current = Cursor::new(part?);
        }
        self.current.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_stage_gets_all_bytes_or_the_error() {
        let data: Vec<u8> = (0..3 * PART_BYTES + 1).map(|index| (index % 251) as u8).collect();
        let (output, input) = connect();
        output.pass_on(Ok(&data[..]));
        assert_eq!(io::BufReader::new(input).bytes().map(Result::unwrap).collect::<Vec<_>>(), data);

        let (output, input) = connect();
        output.pass_on(Err::<io::Empty, _>(io::Error::other("damaged")));
        assert_eq!(io::read_to_string(input).unwrap_err().to_string(), "damaged");
    }

    #[test]
    fn endless_stream_ends_with_the_next_stage() {
        let (output, mut input) = connect();
        std::thread::scope(|scope| {
            scope.spawn(|| output.pass_on(Ok(io::repeat(7))));
            let mut byte = [0];
            input.read_exact(&mut byte).unwrap();
            drop(input);
            assert_eq!(byte, [7]);
        });
    }
}
