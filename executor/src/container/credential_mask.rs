//! Hides credentials in the output of a command. Many batch scripts print their environment, and whoever read these
//! values could run commands under the job's account.

use protocol::CommandInfo;
use protocol::job_access::{KEY_VARIABLE, TOKEN_VARIABLE};

const HIDDEN_VARIABLES: [&str; 3] = [KEY_VARIABLE, TOKEN_VARIABLE, "MESETA_TOKEN"];

/// Number of bytes by which a credential is recognized.
const START_BYTES: usize = size_of::<u64>();

/// Replaces each credential by asterisks. It never delays output, so those of the first eight bytes that an earlier chunk
/// had stay visible. They are the public ID of a token, or 40 of the 160 bits of a key.
#[derive(Clone)]
pub(super) struct CredentialMask(Vec<CredentialSearch>);

#[derive(Clone)]
struct CredentialSearch {
    start: u64,
    rest: Vec<u8>,
    /// The last eight bytes of the output.
    recent: u64,
    /// The position in `rest` of the next byte to hide; its length if the output is not within the credential.
    next: usize,
}

impl CredentialSearch {
    fn new(credential: &str) -> Option<Self> {
        let (start, rest) = credential.as_bytes().split_first_chunk()?;
        Some(Self { start: u64::from_be_bytes(*start), rest: rest.to_vec(), recent: 0, next: rest.len() })
    }

    fn hide(&mut self, chunk: &mut [u8]) {
        for at in 0..chunk.len() {
            let byte = chunk[at];
            self.recent = (self.recent << u8::BITS) | u64::from(byte);
            if self.rest.get(self.next) == Some(&byte) {
                let first = if self.next == 0 { at.saturating_sub(START_BYTES) } else { at };
                chunk[first..=at].fill(b'*');
                self.next += 1;
            } else {
                self.next = if self.recent == self.start { 0 } else { self.rest.len() };
            }
        }
    }
}

impl CredentialMask {
    pub(super) fn of(command: &CommandInfo) -> Self {
        // A command whose secrets lack their values does not start.
        let variables = command.variables().into_iter().flatten();
        let hidden = variables.filter(|(name, _)| HIDDEN_VARIABLES.contains(name));
        Self(hidden.filter_map(|(_, value)| CredentialSearch::new(value)).collect())
    }

    /// Hides the credentials in the next chunk of a stream.
    pub(super) fn apply(&mut self, chunk: &mut [u8]) {
        for search in &mut self.0 {
            search.hide(chunk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_is_hidden_wherever_the_chunks_end() {
        for size in 1..40 {
            let mut search = CredentialSearch::new("abcdefgh.secret").unwrap();
            let mut output = *b"abcdefgh abcabcdefgh.secret secret";
            output.chunks_mut(size).for_each(|chunk| search.hide(chunk));
            let visible = (20 / size * size).saturating_sub(12);
            let expected = format!("abcdefgh abc{:*<15} secret", &"abcdefgh"[..visible]);
            assert_eq!(output, expected.as_bytes(), "{size}");
        }
    }
}
