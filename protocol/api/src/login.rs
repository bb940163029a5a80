//! The exchanges by which Meseta's own commands and pages log in. Their paths are outside of the versioned API,
//! because they need no token.

use serde::{Deserialize, Serialize};

/// Name of the actor that serves these paths.
pub const ACTOR: &str = "login";
/// `GET` returns the [`LoginMethods`].
pub const METHODS: &str = "/login/methods";
/// `POST` returns a [`DeviceLogin`].
pub const DEVICE_START: &str = "/login/device/start";
/// `POST` of a [`DevicePoll`] returns a [`DeviceProgress`].
pub const DEVICE_FINISH: &str = "/login/device/finish";
/// `POST` revokes the token of the request if a login has created it, and returns a [`Logout`].
pub const LOGOUT: &str = "/login/logout";
/// `POST` to a daemon on the client's host returns a [`HostVoucher`].
pub const HOST: &str = "/login/host";

/// The facts that a client needs before its first login.
#[derive(Debug, Serialize, Deserialize)]
pub struct LoginMethods {
    /// URL of the identity provider, if the cluster has one.
    pub provider: Option<String>,
    /// Fingerprint of the cluster's certificate authority.
    pub authority: String,
}

/// A login that a person confirms in a browser.
#[derive(Serialize, Deserialize)]
pub struct DeviceLogin {
    /// The page of the provider.
    pub url: String,
    /// The code that the person enters or compares there.
    pub user_code: String,
    /// The body of the further requests.
    pub poll: DevicePoll,
    /// Pause between these requests.
    pub interval_secs: u64,
    /// Time until the codes expire.
    pub lifetime_secs: u64,
}

/// Asks whether a login is confirmed.
#[derive(Serialize, Deserialize)]
pub struct DevicePoll {
    /// The secret of the login.
    pub device_code: String,
}

/// The state of a [`DeviceLogin`].
#[derive(Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum DeviceProgress {
    /// The person has not answered yet.
    Pending {
        /// Whether the provider demands longer pauses.
        slow_down: bool,
    },
    /// The person has confirmed the login.
    Confirmed(crate::tokens::CreatedToken),
}

/// The result of a logout.
#[derive(Debug, Serialize, Deserialize)]
pub struct Logout {
    /// ID of the revoked token. Absent if an administrator has created the token, which then stays valid.
    pub id: Option<String>,
}

/// Lets a user whom the kernel has identified request a certificate.
#[derive(Serialize, Deserialize)]
pub struct HostVoucher {
    /// Name of the user.
    pub principal: String,
    /// The only master that accepts the token.
    pub master: std::net::SocketAddr,
    /// A token that is valid for a minute, and only for this purpose.
    pub token: String,
}
