//! The keyring of one master: its files, the master's own certificate, and the certificates that it issues.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::Node;
use libactor::security::join::Admission;
use libactor::security::{Authority, read_authority, write_authority};
use libactor::sync::lock;

use crate::AccessState;
use crate::join_tokens::{self, JoinTokens};
use crate::keyring::{KEYRING_FILE, KeyError, Keyring};
use crate::login::Accounts;
use crate::messages::MASTER;

/// Lifetime of the certificates of nodes. Agents renew theirs daily, and masters after two thirds of it.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);

/// The keys that a running master uses. It writes new keys to its disk before it uses them.
pub struct MasterKeys {
    node: Node,
    directory: PathBuf,
    /// Host names and addresses in the certificate of the master.
    names: Vec<String>,
    held: Mutex<HeldKeys>,
}

struct HeldKeys {
    keyring: Keyring,
    join_generation: u64,
    admission: Option<Arc<dyn Admission>>,
    /// The passwords whose logins the master accepts in certificates.
    accounts: Option<Arc<Accounts>>,
}

impl MasterKeys {
    /// Writes a keyring and the files that follow from it to a private directory.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn new(
        node: Node,
        directory: PathBuf,
        names: Vec<String>,
        keyring: Keyring,
    ) -> Result<Self, KeyError> {
        let join_generation = join_tokens::read_generation(&directory)?;
        let held = Mutex::new(HeldKeys { keyring, join_generation, admission: None, accounts: None });
        let keys = Self { node, directory, names, held };
        keys.write(&keys.keyring(), join_generation)?;
        Ok(keys)
    }

    /// Gives the master its certificate, and issues certificates to the nodes that `admission` accepts.
    ///
    /// # Errors
    /// A name is not valid.
    pub fn serve(&self, admission: Arc<dyn Admission>, accounts: Arc<Accounts>) -> Result<(), KeyError> {
        let mut held = lock(&self.held);
        held.admission = Some(admission);
        held.accounts = Some(accounts);
        self.certify(&held)
    }

    /// Returns the current keyring.
    pub fn keyring(&self) -> Keyring {
        lock(&self.held).keyring.clone()
    }

    /// Returns the join tokens for the generation in the registry. While a master starts, its registry may be empty, but
    /// replaced tokens stay invalid.
    pub fn join_tokens(&self, generation: u64) -> JoinTokens {
        let held = lock(&self.held);
        JoinTokens::new(&held.keyring.authority, generation.max(held.join_generation))
    }

    /// Adopts newer keys and join tokens from the registry, and renews the certificate of the master if that is due.
    ///
    /// # Errors
    /// A file cannot be written. The master continues with its previous keys.
    pub fn follow(&self, access: &AccessState) -> Result<(), KeyError> {
        let mut held = lock(&self.held);
        if let Some(next) = held.keyring.successor_in(&access.keys) {
            self.adopt(&mut held, next)?;
        }
        if access.join_generation > held.join_generation {
            join_tokens::write_files(&self.directory, &held.keyring.authority, access.join_generation)?;
            held.join_generation = access.join_generation;
            tracing::info!(generation = access.join_generation, "join tokens replaced");
        }
        self.certify(&held)
    }

    /// Adopts the authority of a rotation that this master has missed, unless it has other keys than `known` by now. The
    /// remaining keys follow from the registry.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn catch_up(&self, known: &Authority, authority: Authority) -> Result<(), KeyError> {
        let mut held = lock(&self.held);
        if held.keyring.authority.certificate() == known.certificate() {
            let mut next = held.keyring.clone();
            next.authority = Arc::new(authority);
            self.adopt(&mut held, next)?;
        }
        self.certify(&held)
    }

    /// Writes the files again if they were deleted: the memory of this process may hold the last copy of the keys.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn restore_files(&self) -> Result<(), KeyError> {
        let held = lock(&self.held);
        if self.directory.join(KEYRING_FILE).exists()
            && matches!(read_authority(&self.directory), Ok(Some(_)))
        {
            return Ok(());
        }
        if !self.directory.exists() {
            DirBuilder::new().mode(0o700).create(&self.directory)?;
        }
        self.write(&held.keyring, held.join_generation)?;
        tracing::warn!(directory = %self.directory.display(), "missing files of keys written again");
        Ok(())
    }

    fn adopt(&self, held: &mut HeldKeys, next: Keyring) -> Result<(), KeyError> {
        self.write(&next, held.join_generation)?;
        tracing::info!(generation = next.history.generation, authority = %next.authority.fingerprint(), "keys updated");
        held.keyring = next;
        Ok(())
    }

    /// Writes the keyring first, because a restart derives all other files from it.
    fn write(&self, keyring: &Keyring, join_generation: u64) -> Result<(), KeyError> {
        keyring.write(&self.directory)?;
        write_authority(&self.directory, &keyring.authority)?;
        Ok(join_tokens::write_files(&self.directory, &keyring.authority, join_generation)?)
    }

    fn certify(&self, held: &HeldKeys) -> Result<(), KeyError> {
        let security = self.node.security();
        let authority = &held.keyring.authority;
        let now = self.node.clock().now();
        for login in held.accounts.iter().flat_map(|accounts| accounts.password_logins(authority)) {
            security.update_revoked(|revoked| {
                revoked.logins.get_or_insert_default().insert(login);
                false
            });
        }
        if let Some(admission) = &held.admission {
            security.serve_as_authority(authority.clone(), admission.clone(), CERTIFICATE_LIFETIME);
        }
        let own = security.certificate();
        if own.as_ref().is_none_or(|own| !authority.is_current(own) || own.identity().is_due(now)) {
            security.set_certificate(authority.reissue_own(
                own.as_ref(),
                MASTER,
                &self.names,
                now,
                CERTIFICATE_LIFETIME,
            )?)?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MasterKeys({})", self.directory.display())
    }
}
