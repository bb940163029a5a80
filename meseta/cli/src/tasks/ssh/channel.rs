//! Connects each SSH channel to a session in the container.

use anyhow::{Context as _, bail, ensure};
use client::session::{InputSender, RemoteConsole, RemoteOutput, RemoteStreams};
use nix::sys::signal::Signal;
use protocol::CommandInfo;
use protocol::interactive::SessionTool;
use protocol::wire::v1::TtyInfo;
use protocol::wire::v1::agent::process_io::data;
use protocol::wire::v1::tty_info::WindowSize;
use russh::server::{ChannelOpenHandle, Msg};
use russh::{Channel, ChannelMsg, ChannelOpenFailure, ChannelReadHalf, ChannelWriteHalf, Sig};

use crate::tasks::console::{forward, session_status};
use crate::tasks::container::ReachedContainer;

/// The name of the only subsystem.
pub(super) const SFTP: &str = "sftp";
/// The type of extended data for the standard error. Source: RFC 4254.
const STDERR: u32 = 1;
/// The reason of a channel whose connection has failed. Source: RFC 4254.
const CONNECT_FAILED: u32 = 2;
/// Exit status if the command has not run to its end. Source: OpenSSH.
const CONNECTION_FAILED: u32 = 255;
/// Maximum number of variables that a client sets. Source: OpenSSH.
const MAX_VARIABLES: usize = 128;

pub(super) async fn serve_tunnel(
    container: ReachedContainer,
    tool: SessionTool,
    channel: Channel<Msg>,
    reply: ChannelOpenHandle,
) {
    match container.open_tunnel(&tool).await {
        Ok(tunnel) => {
            reply.accept().await;
            if let Err(error) = tunnel.relay(channel.into_stream()).await {
                tracing::debug!(%error, "a forwarded connection has failed");
            }
        }
        Err(error) => {
            let reason = format!("{error:#}");
            reply.reject(ChannelOpenFailure::Other { code: CONNECT_FAILED, reason }).await;
        }
    }
}

/// Runs the command of a channel. Fails only if the client has disconnected.
pub(super) async fn serve_session(
    container: ReachedContainer,
    channel: Channel<Msg>,
) -> Result<(), russh::Error> {
    let (mut requests, replies) = channel.split();
    let status = match run_command(&container, &mut requests, &replies).await {
        Ok(Some(status)) => status.unsigned_abs(),
        Ok(None) => return Ok(()),
        Err(error) => {
            replies.extended_data_bytes(STDERR, format!("meseta job ssh: {error:#}\r\n")).await?;
            CONNECTION_FAILED
        }
    };
    replies.exit_status(status).await?;
    replies.eof().await?;
    replies.close().await
}

/// Returns the exit status, or `None` if the client has closed the channel.
async fn run_command(
    container: &ReachedContainer,
    requests: &mut ChannelReadHalf,
    replies: &ChannelWriteHalf<Msg>,
) -> anyhow::Result<Option<i32>> {
    let RequestedCommand { command, terminal } = read_command(requests).await?;
    let RemoteStreams { input, mut output } = container.spawn(command, terminal).await?;
    let console = output.console.clone();
    tokio::select! {
        copied = copy_input(requests, &input, &console) => copied.map(|()| None),
        status = copy_output(&mut output, replies) => status.map(Some),
    }
}

struct RequestedCommand {
    command: CommandInfo,
    terminal: Option<TtyInfo>,
}

async fn read_command(requests: &mut ChannelReadHalf) -> anyhow::Result<RequestedCommand> {
    let mut terminal = None;
    let mut variables = Vec::new();
    let tool = loop {
        ensure!(variables.len() <= MAX_VARIABLES, "the client sets more than {MAX_VARIABLES} variables");
        match requests.wait().await {
            Some(ChannelMsg::RequestPty { term, col_width: columns, row_height: rows, .. }) => {
                terminal = Some(TtyInfo { window_size: (rows > 0).then_some(WindowSize { rows, columns }) });
                variables.push(("TERM".to_owned(), term));
            }
            Some(ChannelMsg::SetEnv { variable_name, variable_value, .. }) => {
                variables.push((variable_name, variable_value))
            }
            Some(ChannelMsg::RequestShell { .. }) => break SessionTool::Shell(Vec::new()),
            Some(ChannelMsg::Exec { command, .. }) => {
                let text = String::from_utf8(command).context("the command must be UTF-8")?;
                break SessionTool::Shell(vec!["-c".to_owned(), text]);
            }
            Some(ChannelMsg::RequestSubsystem { name, .. }) if name == SFTP => break SessionTool::Sftp,
            None | Some(ChannelMsg::Data { .. } | ChannelMsg::Eof | ChannelMsg::Close) => {
                bail!("the client has requested no command")
            }
            // The server has rejected the other requests.
            Some(_) => {}
        }
    };
    let mut command = tool.to_command();
    command.environment.0.extend(variables);
    Ok(RequestedCommand { command, terminal })
}

/// Returns when the client has closed the channel.
async fn copy_input(
    requests: &mut ChannelReadHalf,
    input: &InputSender,
    console: &RemoteConsole,
) -> anyhow::Result<()> {
    while let Some(request) = requests.wait().await {
        let bytes = match request {
            ChannelMsg::Data { data } if !data.is_empty() => data.to_vec(),
            ChannelMsg::Eof if !console.has_terminal => Vec::new(),
            ChannelMsg::WindowChange { col_width: columns, row_height: rows, .. } => {
                input.resize(Some(WindowSize { rows, columns }));
                continue;
            }
            ChannelMsg::Signal { signal } => {
                // OpenSSH ignores an unknown name too, and the request has no reply.
                if let Some(signal) = signal_of(&signal) {
                    let console = console.clone();
                    tokio::task::spawn_blocking(move || forward(&console, signal)).await??;
                }
                continue;
            }
            _ => continue,
        };
        input.send(bytes).await;
    }
    Ok(())
}

fn signal_of(signal: &Sig) -> Option<Signal> {
    let name = match signal {
        Sig::Custom(name) => format!("SIG{name}"),
        standard => format!("SIG{standard:?}"),
    };
    name.parse().ok()
}

async fn copy_output(output: &mut RemoteOutput, replies: &ChannelWriteHalf<Msg>) -> anyhow::Result<i32> {
    while let Some(chunk) = output.next().await? {
        if chunk.r#type() == data::Type::Stderr {
            replies.extended_data_bytes(STDERR, chunk.data().to_vec()).await?;
        } else {
            replies.data_bytes(chunk.data().to_vec()).await?;
        }
    }
    let console = output.console.clone();
    tokio::task::spawn_blocking(move || session_status(&console)).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_of_ssh_are_found_by_name() {
        assert_eq!(signal_of(&Sig::TERM), Some(Signal::SIGTERM));
        assert_eq!(signal_of(&Sig::Custom("USR2".to_owned())), Some(Signal::SIGUSR2));
        assert_eq!(signal_of(&Sig::Custom("INFO@openssh.com".to_owned())), None);
    }
}
