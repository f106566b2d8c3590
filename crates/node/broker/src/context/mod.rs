//! The context of a request: the node's [`Shared`], the client, its listener, and the request's header.
//!
//! A forwarded request carries the client's principal and address in its envelope, so the controller authorizes the
//! client and not the forwarding broker (KIP-590).

pub(crate) mod activity;
pub(crate) mod audit;
pub(crate) mod authorize;
pub(crate) mod heavy;
pub(crate) mod quota_usage;
mod quotas;
pub(crate) mod registry;
mod sender;
pub(crate) mod shared;
pub(crate) mod throttle;
pub(crate) mod zones;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::replicas::Replicas;
use chronik_calls::Row;
use chronik_metadata::image::MetadataImage;
use chronik_security::Principal;
use chronik_telemetry::Origin;
use chronik_types::{ErrorCode, Name};
use chronik_wire::messages::EnvelopeRequest;
use chronik_wire::{ApiKey, Request, RequestHeader, Response};
use uuid::Uuid;

use crate::client::Client;
use crate::reply::Started;
use shared::Shared;
use throttle::Throttle;

/// The name of the HTTP API in the log and the audit log.
const HTTP: &str = "HTTP";

/// Everything that a handler needs besides the request body.
#[derive(Clone)]
pub(crate) struct RequestContext {
    pub(crate) shared: Arc<Shared>,
    /// The connection that the request arrived on: the client's own, or the forwarding broker's.
    pub(crate) client: Arc<Client>,
    pub(crate) header: RequestHeader,
    /// The original client's principal.
    pub(crate) principal: Arc<Principal>,
    /// The original client's address.
    pub(crate) address: IpAddr,
    /// The quota throttle time that this request has incurred.
    pub(crate) throttle: Arc<Throttle>,
    /// Whether the client uses the HTTP API. If so, `header` is synthetic, and only selects the quota that applies.
    pub(crate) is_http: bool,
    /// The call that the request carries, if it is a ChronikCall.
    pub(crate) call: Option<&'static Row>,
}

impl RequestContext {
    /// Creates the context for a request that was not forwarded.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        client: &Arc<Client>,
        header: &RequestHeader,
        throttle: &Arc<Throttle>,
    ) -> RequestContext {
        RequestContext {
            shared: Arc::clone(shared),
            client: Arc::clone(client),
            header: header.clone(),
            principal: client.principal.load_full(),
            address: client.peer.address,
            throttle: Arc::clone(throttle),
            is_http: false,
            call: None,
        }
    }

    /// Returns the same context with the quotas of another API.
    pub(crate) fn with_api(&self, api: ApiKey) -> RequestContext {
        RequestContext { header: RequestHeader { api, ..self.header.clone() }, ..self.clone() }
    }

    /// Returns the name of the API or the call, for the log and the audit log.
    pub(crate) fn api_name(&self) -> &'static str {
        if self.is_http { HTTP } else { self.call.map_or(self.header.api.name(), |row| row.name) }
    }

    /// Returns the client's principal as text, for the `principal` field of a controller command.
    pub(crate) fn asker(&self) -> Option<Name> {
        Some(self.principal.to_string().into())
    }

    /// Returns this node's view of the cluster.
    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.shared.cluster
    }

    /// Returns the current metadata image.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.shared.cluster.image()
    }

    /// Returns this broker's partition replicas.
    pub(crate) fn replicas(&self) -> &Arc<Replicas> {
        &self.shared.replicas
    }

    /// Returns this broker's group, transaction and share coordinators.
    pub(crate) fn coordinators(&self) -> &Arc<Coordinators> {
        &self.shared.coordinators
    }

    /// Checks the API's cluster permission, if it has one, then dispatches the request to its handler.
    pub(crate) fn start(self, request: Request) -> Started {
        if let Some(right) = self.header.api.info().right
            && let Err(code) = self.authorize_cluster(right)
        {
            return Response::refused(&self.header, code).into();
        }
        if self.is_audited() { self.serve_audited(request) } else { request.serve_by(self) }
    }

    /// Describes the client for telemetry, as the instance `instance_id`.
    pub(crate) fn origin(&self, instance_id: Uuid) -> Origin {
        Origin {
            instance_id,
            client_id: self.header.client_id.clone(),
            software: self.client.software.lock().clone(),
            address: self.address,
            port: self.client.peer.port,
            principal: self.principal.to_string(),
        }
    }

    /// Returns the context of the client whose principal and address another node has forwarded.
    ///
    /// Errors: the principal or the address is malformed.
    pub(crate) fn on_behalf_of(
        &self,
        principal: &Bytes,
        address: &[u8],
    ) -> Result<RequestContext, ErrorCode> {
        let principal = Principal::read(principal).map_err(|_| ErrorCode::PrincipalDeserializationFailure)?;
        let short = <[u8; 4]>::try_from(address).map(IpAddr::from);
        let address = short.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
        let address = address.map_err(|_| ErrorCode::InvalidRequest)?;
        Ok(RequestContext { principal: Arc::new(principal), address, ..self.clone() })
    }

    /// Wraps a request that is forwarded, together with its client's principal and address.
    pub(crate) fn envelope(&self, request_data: Bytes) -> EnvelopeRequest {
        // The address is encoded as Java's `InetAddress.getAddress` returns it: 4 or 16 bytes.
        let client_host_address = match self.address {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let request_principal = Some(self.principal.write());
        EnvelopeRequest { request_data, request_principal, client_host_address, ..Default::default() }
    }
}
