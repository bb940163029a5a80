//! Holds effects back until the records that justify them are durable.

use super::records::{RecordChange, Tables};

/// The outputs that wait for a write. One write is pending at a time.
#[derive(Debug)]
pub(crate) struct WriteGate<O> {
    /// Outputs that wait for changes which are not being written yet.
    held: Vec<O>,
    /// Outputs that wait for the pending write.
    writing: Option<Vec<O>>,
    must_write: bool,
}

impl<O> WriteGate<O> {
    pub(crate) fn new() -> Self {
        Self { held: Vec::new(), writing: None, must_write: false }
    }

    pub(crate) fn push(&mut self, output: O) {
        self.held.push(output);
    }

    /// Adds an output at a position in [`Self::outputs`].
    pub(crate) fn insert(&mut self, position: usize, output: O) {
        self.held.insert(position, output);
    }

    pub(crate) fn extend(&mut self, outputs: impl IntoIterator<Item = O>) {
        self.held.extend(outputs);
    }

    /// Returns the outputs whose write has not started.
    pub(crate) fn outputs(&self) -> &[O] {
        &self.held
    }

    /// Requests a write even without changes, to prove that no other scheduler has taken over.
    pub(crate) fn require_write(&mut self) {
        self.must_write = true;
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Returns the next write, or releases the held outputs if there is nothing to write.
    pub(crate) fn flush(&mut self, tables: &mut Tables, out: &mut Vec<O>) -> Option<Vec<RecordChange>> {
        if !self.must_write && !tables.have_changed() {
            self.writing.as_mut().unwrap_or(out).append(&mut self.held);
            return None;
        }
        if self.is_writing() {
            return None;
        }
        self.must_write = false;
        self.writing = Some(std::mem::take(&mut self.held));
        Some(tables.take_changes())
    }

    /// Returns the outputs that have waited for the pending write.
    pub(crate) fn finish_write(&mut self) -> Vec<O> {
        self.writing.take().unwrap_or_default()
    }
}
