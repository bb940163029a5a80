//! Messages with the input and output of containers.

use std::time::Duration;

use bytes::Bytes;

use super::convert;
use super::v1::agent::ProcessIo;
use super::v1::agent::process_io::{Control, Data, Type, control, data};
use super::v1::{TtyInfo, tty_info};

/// Returns a message with data of a stream. Empty data of the standard input is its end.
pub fn data(stream: data::Type, bytes: Bytes) -> ProcessIo {
    let data = Data { r#type: Some(stream.into()), data: Some(bytes) };
    ProcessIo { r#type: Some(Type::Data.into()), data: Some(data), control: None }
}

/// Returns a message with the new size of a terminal.
pub fn window_size(size: tty_info::WindowSize) -> ProcessIo {
    let tty_info = Some(TtyInfo { window_size: Some(size) });
    of_control(Control { r#type: Some(control::Type::TtyInfo.into()), tty_info, heartbeat: None })
}

/// Returns a message that keeps an idle connection open.
pub fn heartbeat(interval: Duration) -> ProcessIo {
    let heartbeat = Some(control::Heartbeat { interval: Some(convert::duration_to_wire(interval)) });
    of_control(Control { r#type: Some(control::Type::Heartbeat.into()), tty_info: None, heartbeat })
}

fn of_control(control: Control) -> ProcessIo {
    ProcessIo { r#type: Some(Type::Control.into()), data: None, control: Some(control) }
}
