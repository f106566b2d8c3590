//! Sends the requests of `aws-config` with the store's HTTP client, and so with its trust store, proxy and resolver.

use aws_config::provider_config::ProviderConfig;
use aws_config::{BehaviorVersion, Region};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use http_body_util::{BodyExt, Limited};

use crate::clients::Connector;

const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Returns the configuration for the AWS credentials providers, which assume roles in `region`.
pub(super) fn sdk_config(connector: &Connector, region: &str) -> ProviderConfig {
    let connector = SharedHttpConnector::new(connector.clone());
    ProviderConfig::without_region()
        .with_region(Some(Region::new(region.to_owned())))
        .with_behavior_version(Some(BehaviorVersion::latest()))
        .with_http_client(http_client_fn(move |_, _| connector.clone()))
}

impl HttpConnector for Connector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let client = self.0.clone();
        HttpConnectorFuture::new(async move { send(&client, request).await.map_err(ConnectorError::io) })
    }
}

async fn send(client: &reqwest::Client, request: HttpRequest) -> Result<HttpResponse, BoxError> {
    // No request for credentials streams its body.
    let request = request.try_into_http1x()?.map(|body| body.bytes().unwrap_or_default().to_vec());
    let request = reqwest::Request::try_from(request)?;
    let (head, body) = hyper::Response::from(client.execute(request).await?).into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
    Ok(HttpResponse::try_from(hyper::Response::from_parts(head, body.into()))?)
}
