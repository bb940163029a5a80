//! The HTTP client for buckets. It has the same rules for proxies and certificates as those for other services.

use std::time::Duration;

use jiff::SignedDuration;
use net_client::proxies::Proxies;
use net_client::trust::ServerTrust;
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{ClientConfigKey, ClientOptions};

use crate::limits::BUCKET_TIMEOUT;

#[derive(Debug)]
pub(crate) struct BucketConnector;

impl HttpConnector for BucketConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let is_unverified = options.get_config_value(&ClientConfigKey::AllowInvalidCertificates);
        if options.get_config_value(&ClientConfigKey::ProxyUrl).is_some()
            || is_unverified.is_some_and(|value| value != "false")
        {
            // The operator has chosen other rules, with `AWS_PROXY_URL` or `AWS_ALLOW_INVALID_CERTIFICATES`.
            return ReqwestConnector::default().connect(options);
        }
        client(options)
            .map(HttpClient::new)
            .map_err(|source| object_store::Error::Generic { store: "S3", source })
    }
}

fn client(options: &ClientOptions) -> Result<reqwest::Client, Box<dyn std::error::Error + Send + Sync>> {
    // It is shorter for the service from which a cloud hands out logins, because most hosts have none.
    let connect_timeout = match options.get_config_value(&ClientConfigKey::ConnectTimeout) {
        Some(text) => Duration::try_from(text.parse::<SignedDuration>()?)?,
        None => BUCKET_TIMEOUT,
    };
    let proxies = Proxies::from_env();
    let proxy_for =
        move |url: &reqwest::Url| proxies.proxy_for(&url.as_str().parse().ok()?).map(str::to_owned);
    let builder = reqwest::Client::builder()
        .user_agent(concat!("meseta/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(connect_timeout)
        .timeout(BUCKET_TIMEOUT)
        .proxy(reqwest::Proxy::custom(proxy_for))
        .tls_backend_preconfigured(ServerTrust::of_system()?.into_config());
    Ok(builder.build()?)
}
