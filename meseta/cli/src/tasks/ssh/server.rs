//! Accepts the channels of one SSH client.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::sync::Arc;

use anyhow::Context as _;
use protocol::interactive::SessionTool;
use russh::keys::PrivateKey;
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::server::{Auth, ChannelOpenHandle, Config, Handler, Msg, Session, VerifiedPublicKey};
use russh::{Channel, ChannelId, Pty};

use super::channel::{SFTP, serve_session, serve_tunnel};
use crate::tasks::container::ReachedContainer;

/// Maximum number of open channels. Each needs two descriptors and two threads.
const MAX_CHANNELS: usize = 256;

type KeySeed = [u8; 32];
type Handled = Result<(), russh::Error>;

/// Serves the client at the standard streams until it disconnects.
pub(super) async fn serve(container: ReachedContainer) -> anyhow::Result<()> {
    let mut config = Config::default();
    config.keys.push(host_key()?);
    config.inactivity_timeout = None;
    config.max_channels = MAX_CHANNELS;
    let stream = tokio::io::join(tokio::io::stdin(), tokio::io::stdout());
    match russh::server::run_stream(Arc::new(config), stream, JobServer { container }).await?.await {
        // The client has exited without a farewell.
        Err(russh::Error::IO(_)) => Ok(()),
        ended => ended.context("the SSH connection has failed"),
    }
}

/// Returns the user's host key. It protects only a local pipe, but clients that remember a key reject another one.
fn host_key() -> anyhow::Result<PrivateKey> {
    let mut new = KeySeed::default();
    for half in new.chunks_mut(16) {
        let random = libactor::entropy().context("the operating system provides no random numbers")?;
        half.copy_from_slice(&random.to_le_bytes());
    }
    // Without a usable home directory, the client cannot remember a key either.
    Ok(Ed25519Keypair::from_seed(&stored_seed(&new).unwrap_or(new)).into())
}

fn stored_seed(new: &KeySeed) -> io::Result<KeySeed> {
    let directory = std::env::home_dir().ok_or(io::ErrorKind::NotFound)?.join(".config/meseta");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    let path = directory.join("ssh_host_key");
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
    // If several processes append at once, all of them use the first key.
    if file.metadata()?.len() < new.len() as u64 {
        file.write_all(new)?;
    }
    Ok(*fs::read(path)?.first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?)
}

/// Replies to requests in their order. The task of each channel receives the same requests, and carries them out.
struct JobServer {
    container: ReachedContainer,
}

impl Handler for JobServer {
    type Error = russh::Error;

    // The client has started this process, and the cluster checks the login of this process.
    async fn auth_none(&mut self, _: &str) -> Result<Auth, Self::Error> {
        Ok(Auth::Accept)
    }

    async fn auth_publickey(&mut self, _: &str, _: VerifiedPublicKey<'_>) -> Result<Auth, Self::Error> {
        Ok(Auth::Accept)
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Handled {
        reply.accept().await;
        libactor::task::spawn(serve_session(self.container.clone(), channel));
        Ok(())
    }

    async fn channel_open_direct_tcpip(
        &mut self,
        channel: Channel<Msg>,
        host: &str,
        port: u32,
        _: &str,
        _: u32,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Handled {
        // Dropping the reply rejects the channel.
        if let Ok(port) = u16::try_from(port) {
            let tool = SessionTool::Connect { host: host.to_owned(), port };
            libactor::task::spawn(serve_tunnel(self.container.clone(), tool, channel, reply));
        }
        Ok(())
    }

    async fn channel_open_direct_streamlocal(
        &mut self,
        channel: Channel<Msg>,
        path: &str,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Handled {
        let tool = SessionTool::ConnectSocket(path.to_owned());
        libactor::task::spawn(serve_tunnel(self.container.clone(), tool, channel, reply));
        Ok(())
    }

    async fn pty_request(
        &mut self,
        id: ChannelId,
        _: &str,
        _: u32,
        _: u32,
        _: u32,
        _: u32,
        _: &[(Pty, u32)],
        session: &mut Session,
    ) -> Handled {
        session.channel_success(id)
    }

    async fn env_request(&mut self, id: ChannelId, _: &str, _: &str, session: &mut Session) -> Handled {
        session.channel_success(id)
    }

    async fn shell_request(&mut self, id: ChannelId, session: &mut Session) -> Handled {
        session.channel_success(id)
    }

    async fn exec_request(&mut self, id: ChannelId, _: &[u8], session: &mut Session) -> Handled {
        session.channel_success(id)
    }

    async fn subsystem_request(&mut self, id: ChannelId, name: &str, session: &mut Session) -> Handled {
        if name == SFTP { session.channel_success(id) } else { session.channel_failure(id) }
    }

    async fn x11_request(
        &mut self,
        id: ChannelId,
        _: bool,
        _: &str,
        _: &str,
        _: u32,
        session: &mut Session,
    ) -> Handled {
        session.channel_failure(id)
    }
}
