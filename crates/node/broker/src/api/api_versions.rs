//! ApiVersions (18), versions 0-5.
//!
//! v1 adds the throttle time. v3 is flexible, and adds the client's software name (KIP-511) and the cluster's features
//! (KIP-584). v4 allows features with a minimum version of 0. The response header is always version 0. An unknown
//! version gets a v0 response with `UNSUPPORTED_VERSION` and only the range of ApiVersions, so that the client can
//! retry. During SASL authentication the response is `ILLEGAL_SASL_STATE` and the connection is closed.
//!
//! In v5 a client may send the cluster id and broker id that it expects (both or neither). If either does not match, a
//! broker answers `REBOOTSTRAP_REQUIRED`. There are two exceptions: a controller's listener does not compare them, and
//! a broker accepts any node id with the cluster id of a mirror's source, so that the source's clients can switch over.
//!
//! A broker passes forwarded requests on unchanged. For the forwarded APIs it therefore announces only the versions
//! that the active controller supports too.
//!
//! ChronikCall is announced only to Chronik's own client, so that other clients never see an API key that they do not
//! know.

use chronik_metadata::cluster::{KRAFT_VERSION, SUPPORTED_FEATURES};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::Listener;
use chronik_wire::api::{ApiKey, announced};
use chronik_wire::client::{PeerVersions, SOFTWARE_NAME};
use chronik_wire::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};

use crate::auth::login::Login;
use crate::context::RequestContext;
use crate::forward::can_be_forwarded;
use crate::reply::{Reply, Started};

/// A connection remembers the client's software name and version only if they have at most this many bytes together.
const SOFTWARE_BYTES_MAX: usize = 512;

super::serve!(ApiVersionsRequest => start);

fn start(context: &RequestContext, request: Request) -> Started {
    if context.client.login.as_ref().is_some_and(Login::is_in_progress) {
        let reason = "ApiVersions came between SaslHandshake and the end of the login".to_owned();
        return Started::Done(Reply::Last(refused(ErrorCode::IllegalSaslState).into(), reason));
    }
    handle(context, request).into()
}

fn handle(context: &RequestContext, request: Request) -> Response {
    let cluster = context.cluster();
    let client = &context.client;
    let header = &context.header;
    let mut announced = announced(client.peer.listener);
    if header.unsupported_api_versions() {
        announced.retain(|api| api.api_key == ApiKey::ApiVersions.key());
        return Response { api_keys: announced, ..refused(ErrorCode::UnsupportedVersion) };
    }
    if header.version >= 3
        && !(is_software_text(&request.client_software_name)
            && is_software_text(&request.client_software_version))
    {
        return refused(ErrorCode::InvalidRequest);
    }
    if request.cluster_id.is_some() != (request.node_id != NodeId::NONE) {
        return refused(ErrorCode::InvalidRequest);
    }
    let is_another = |expected: chronik_types::Name| {
        let is_own = expected == cluster.cluster_id && request.node_id == cluster.node_id();
        !is_own && !context.shared.mirrors.has_source(&expected)
    };
    if client.peer.listener == Listener::Broker && request.cluster_id.is_some_and(is_another) {
        return refused(ErrorCode::RebootstrapRequired);
    }
    if client.peer.listener == Listener::Broker
        && let Some(controller) = &*cluster.controller_versions.load()
    {
        limit_forwarded(&mut announced, controller);
    }
    if &*request.client_software_name != SOFTWARE_NAME {
        announced.retain(|api| api.api_key != ApiKey::ChronikCall.key());
    }
    let response = Response { api_keys: announced, ..Default::default() };
    if header.version < 3 {
        return response;
    }
    if request.client_software_name.len() + request.client_software_version.len() <= SOFTWARE_BYTES_MAX {
        *client.software.lock() = Some((request.client_software_name, request.client_software_version));
    }
    let image = cluster.image();
    // Clients before version 4 treat a minimum of 0 as an error.
    let needs_nonzero_min = header.version < 4;
    let supported =
        SUPPORTED_FEATURES.iter().filter(|feature| feature.min > 0 || !needs_nonzero_min).map(|feature| {
            SupportedFeatureKey {
                name: feature.name.into(),
                min_version: feature.min,
                max_version: feature.max,
            }
        });
    // `kraft.version` comes from the quorum's control records, not from the image. Level 0 is omitted.
    let kraft = (KRAFT_VERSION, cluster.quorum.kraft_version());
    let levels = image.state.features().map(|(name, level)| (&**name, level));
    let finalized = levels.chain((kraft.1 > 0).then_some(kraft)).map(|(name, level)| FinalizedFeatureKey {
        name: name.into(),
        min_version_level: level,
        max_version_level: level,
    });
    Response {
        supported_features: supported.collect(),
        finalized_features_epoch: image.end.0 - 1,
        finalized_features: finalized.collect(),
        ..response
    }
}

/// Narrows each forwarded API to the versions that the controller offers, and removes it if there are none.
fn limit_forwarded(announced: &mut Vec<ApiVersion>, controller: &PeerVersions) {
    announced.retain_mut(|api| {
        if !ApiKey::from_key(api.api_key).is_some_and(can_be_forwarded) {
            return true;
        }
        let Some(shared) = controller.shared(api.api_key, (api.min_version, api.max_version)) else {
            // ChronikCall stays announced, because the broker answers most calls without the controller.
            return api.api_key == ApiKey::ChronikCall.key();
        };
        (api.min_version, api.max_version) = shared;
        true
    });
}

fn refused(code: ErrorCode) -> Response {
    Response { error_code: code, ..Default::default() }
}

/// Whether `text` is a valid software name or version: letters, digits, dots and dashes, starting and ending with a
/// letter or digit (`ApiVersionsRequest.SOFTWARE_NAME_VERSION_PATTERN`).
fn is_software_text(text: &str) -> bool {
    let bytes = text.as_bytes();
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-');
    let ends = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    ends(bytes.first()) && ends(bytes.last()) && bytes.iter().all(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_apis_have_the_versions_that_the_controller_has_too() {
        let offer = |key: ApiKey, min_version, max_version| ApiVersion {
            api_key: key.key(),
            min_version,
            max_version,
        };
        let controller = [
            offer(ApiKey::Fetch, 0, 16),
            offer(ApiKey::CreateTopics, 0, 99),
            offer(ApiKey::AlterPartitionReassignments, 0, 0),
            offer(ApiKey::DeleteTopics, 0, 0),
        ];
        let own = announced(Listener::Broker);
        let mut limited = announced(Listener::Broker);
        limit_forwarded(&mut limited, &controller.into_iter().collect());
        let range = |apis: &[ApiVersion], key: ApiKey| {
            apis.iter().find(|api| api.api_key == key.key()).map(|api| (api.min_version, api.max_version))
        };
        assert_eq!(range(&limited, ApiKey::AlterPartitionReassignments), Some((0, 0)));
        for gone in [ApiKey::DeleteTopics, ApiKey::AddRaftVoter] {
            assert_eq!(range(&limited, gone), None);
        }
        for same in [ApiKey::Fetch, ApiKey::Produce, ApiKey::CreateTopics, ApiKey::ChronikCall] {
            assert_eq!(range(&limited, same), range(&own, same));
        }
    }

    #[test]
    fn a_chronik_controller_limits_nothing() {
        let mut limited = announced(Listener::Broker);
        limit_forwarded(&mut limited, &announced(Listener::Controller).into_iter().collect());
        assert_eq!(limited, announced(Listener::Broker));
    }

    #[test]
    fn software_names_are_checked_as_kafka_checks_them() {
        for good in ["librdkafka", "apache-kafka-java", "4.3.1", "a"] {
            assert!(is_software_text(good), "{good}");
        }
        for bad in ["", "-x", "x-", "a b", ".", "\u{e4}"] {
            assert!(!is_software_text(bad), "{bad}");
        }
    }
}
