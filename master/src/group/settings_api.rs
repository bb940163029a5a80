//! Stores the settings of a cluster. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::sync::Arc;
use std::time::Duration;

use api::settings::{self, ApplySettings, ClusterSettings, SettingChanges, SettingValues};
use api::{ApiError, ErrorCode};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use libactor::{Install, Stateless};
use protocol::store::StoreError;
use registry::StoreWrite;
use registry::replication::{MembersRequest, ReplicaResponse};
use router::{Failure, Json, Original};
use utoipa::OpenApi;

use super::handle::GroupHandle;
use super::settings::{SettingsReader, stored_values};

/// Pause after a failed attempt to store the first values.
const FIRST_VALUES_RETRY: Duration = Duration::from_secs(1);

#[derive(OpenApi)]
#[openapi(paths(show, apply))]
struct SettingsApi;

/// Returns the part of the OpenAPI document that describes the settings.
pub fn settings_openapi() -> utoipa::openapi::OpenApi {
    SettingsApi::openapi()
}

#[derive(Clone)]
struct SettingsStore {
    master: GroupHandle,
    reader: Arc<dyn SettingsReader>,
}

/// The settings in the registry.
struct StoredSettings {
    version: u64,
    /// Absent before the first write.
    values: Option<SettingValues>,
}

impl GroupHandle {
    fn settings_store(&self) -> Option<SettingsStore> {
        Some(SettingsStore { master: self.clone(), reader: self.settings.clone()? })
    }

    /// Adds the paths of the settings to the actor [`router::ACTOR`], if this master follows stored settings.
    pub fn install_settings_routes(&self, install: &mut Install<Stateless>) {
        let Some(store) = self.settings_store() else { return };
        let routes = Router::new()
            .route(settings::SHOW, get(show))
            .route(settings::APPLY, post(apply))
            .with_state(store);
        let help = "the settings of the cluster; see 'meseta help reference/api'";
        install.route("/v1/settings", help, move |request| {
            let routes = routes.clone();
            async move {
                // The settings include the ACLs, so no ACL can grant them to others.
                if access::Subject::new(request.identity.role(), request.identity.principal()).is_admin() {
                    return router::serve(routes, request).await;
                }
                router::error_response(&ApiError::new(
                    ErrorCode::Forbidden,
                    "only administrators can use the settings of the cluster",
                ))
            }
        });
    }

    /// Stores the flags of this master if it leads a cluster that has no settings yet.
    pub(super) async fn store_first_settings(self) {
        let Some(store) = self.settings_store() else { return };
        while self.leads().await {
            let attempt = async {
                let stored = store.read().await?;
                if stored.version == 0 {
                    store.write(&stored, &store.reader.first_values()).await?;
                }
                Ok::<_, ApiError>(())
            };
            match attempt.await {
                Ok(()) => return,
                Err(error) if error.code == ErrorCode::InvalidRequest => {
                    return tracing::error!(%error, "cannot store the settings, so each master uses its own flags");
                }
                Err(error) => tracing::debug!(%error, "cannot store the first settings yet"),
            }
            self.node.clock().sleep(FIRST_VALUES_RETRY).await;
        }
    }
}

impl SettingsStore {
    async fn read(&self) -> Result<StoredSettings, ApiError> {
        match self.master.request(MembersRequest::Registry).await {
            ReplicaResponse::Registry(state) => {
                Ok(StoredSettings { version: state.settings_version(), values: stored_values(&state) })
            }
            other => Err(ApiError::new(ErrorCode::Unavailable, other.into_store_error())),
        }
    }

    async fn write(&self, replaced: &StoredSettings, values: &SettingValues) -> Result<(), ApiError> {
        let json = serde_json::to_vec(values).expect("a map of texts must be valid JSON");
        let write = StoreWrite::of_settings(replaced.version, json);
        write.transaction.validate().map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error))?;
        match self.master.request(MembersRequest::WriteStore(write)).await {
            ReplicaResponse::Written(Ok(_)) => Ok(()),
            ReplicaResponse::Written(Err(StoreError::Conflict { .. })) => Err(ApiError::new(
                ErrorCode::Conflict,
                "the settings have just been changed; review them, and try again",
            )),
            other => Err(ApiError::new(ErrorCode::Unavailable, other.into_store_error())),
        }
    }

    /// Waits for the next turn of the replica, which adopts new settings at the end of the present one.
    async fn await_adoption(&self) {
        self.master.request(MembersRequest::Status).await;
    }
}

/// Returns the cluster's settings, and the flags of this master that disagree with them.
#[utoipa::path(get, path = settings::SHOW, tag = "masters", operation_id = "show_settings",
    responses((status = OK, body = ClusterSettings)))]
async fn show(State(store): State<SettingsStore>) -> Result<Json<ClusterSettings>, Failure> {
    store.read().await?;
    store.await_adoption().await;
    Ok(Json(store.reader.describe()))
}

/// Replaces the cluster's settings, and returns the difference. Send it to the leader.
#[utoipa::path(post, path = settings::APPLY, tag = "masters", operation_id = "apply_settings",
    request_body = ApplySettings, responses((status = OK, body = SettingChanges)))]
async fn apply(
    State(store): State<SettingsStore>,
    Original(original): Original,
    Json(ApplySettings { values, dry_run }): Json<ApplySettings>,
) -> Result<Json<SettingChanges>, Failure> {
    // The audit log must tell the two apart.
    original.call.get_or_init(|| if dry_run { "dry_run" } else { "apply" });
    let reader = store.reader.clone();
    let checked = tokio::task::spawn_blocking(move || reader.check(&values).map(|()| values)).await;
    let checked = checked.map_err(|error| ApiError::new(ErrorCode::Unavailable, error))?;
    let values = checked.map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error))?;
    let stored = store.read().await?;
    if !dry_run && stored.values.as_ref() != Some(&values) {
        match store.write(&stored, &values).await {
            // A new cluster has stored its first values meanwhile.
            Err(error) if stored.version == 0 && error.code == ErrorCode::Conflict => {
                store.write(&store.read().await?, &values).await?
            }
            result => result?,
        }
        store.await_adoption().await;
    }
    let earlier = stored.values.unwrap_or_else(|| store.reader.first_values());
    Ok(Json(SettingChanges::between(&earlier, &values)))
}
