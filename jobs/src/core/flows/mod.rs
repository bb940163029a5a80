//! The methods of [`Jobs`](super::Jobs) that pass values between the parts. Each file serves one part, or one kind of input.

mod clock;
mod events;
mod faults;
mod framework;
mod launches;
mod queue;
mod records;
mod routing;
mod updates;
mod volumes;
