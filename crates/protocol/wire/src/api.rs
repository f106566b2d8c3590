//! The table of APIs. Each line has the key, the versions, the listeners, whether the request is forwarded to the
//! controller, and the request and response types. In parentheses is the operation that the client needs on the cluster
//! resource (without one, the handler authorizes each resource). In braces is the quota that applies besides request
//! time.
//!
//! The table generates the dispatch enums ([`ApiKey`], [`Request`], [`Response`]), the version check of every request,
//! and the ApiVersions response. To add an API, add one line here and one handler file in the broker. Its messages
//! already exist, since `messages/` describes all of Kafka's.
//!
//! The types are the generated ones, except where the server has a faster hand-written codec (Produce, Fetch).

use chronik_types::codec::{DecodeError, EncodeError};
use std::time::Duration;

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;

use crate::body::{RequestBody, ResponseBody};
use crate::header::RequestHeader;
use crate::messages;
use crate::messages::api_versions_response::ApiVersion;
use crate::out::Outgoing;
use crate::{fetch, produce};

/// Which kind of listener serves an API (`listeners` in Kafka's message definitions).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// Clients and brokers connect here.
    Broker,
    /// The quorum connects here (`controller.listener.names`).
    Controller,
}

/// The client quota that a request counts against. The handler reports the amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quota {
    /// No quota, because only nodes send this request.
    Exempt,
    /// Only `request_percentage` (KIP-124). The variants below apply in addition to it.
    Time,
    /// `producer_byte_rate` (KIP-13).
    Produce,
    /// `consumer_byte_rate` (KIP-13).
    Fetch,
    /// `controller_mutation_rate` (KIP-599). Holds the first API version that may be rejected for exceeding it.
    Mutation(i16),
}

/// One line of the table.
#[derive(Debug)]
pub struct Api {
    /// The API.
    pub key: ApiKey,
    /// Its name, as Kafka's metrics and tools write it.
    pub name: &'static str,
    /// Oldest version served.
    pub min: i16,
    /// Newest version served.
    pub max: i16,
    /// First version in the flexible encoding (KIP-482); `i16::MAX` for none.
    pub flexible: i16,
    /// The kinds of listener that serve the API.
    pub listeners: &'static [Listener],
    /// Whether a broker forwards the request to the controller (`forwardable` in Kafka's `ApiKeys`).
    pub is_forwarded: bool,
    /// The operation that a client must be allowed on the cluster resource. With `None`, the handler authorizes each
    /// resource.
    pub right: Option<Operation>,
    /// The quota that the request counts against.
    pub quota: Quota,
}

impl Api {
    /// Whether the version is served.
    pub fn has_version(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Whether the version uses the flexible encoding.
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }

    /// Whether the response header has tagged fields. The ApiVersions response never does, so that a client can parse
    /// it before it has negotiated versions (KIP-511).
    pub(crate) fn response_has_tags(&self, version: i16) -> bool {
        self.key != ApiKey::ApiVersions && self.is_flexible(version)
    }
}

/// Implemented by the server, for the request of every API in the table.
pub trait Serve<R> {
    /// The handler's result type, which must be the same for all APIs.
    type Outcome;

    /// Handles one request.
    fn serve(self, request: R) -> Self::Outcome;
}

macro_rules! apis {
    ($($name:ident = $key:literal, $min:literal..=$max:literal, [$($listener:ident),+] $($forwarded:ident)? $(($right:ident))?
        $({$($quota:tt)+})?, $request:ty => $response:ty;)*) => {
        /// The APIs that we serve; the number is the key on the wire.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $(#[allow(missing_docs)] $name = $key,)*
        }

        /// Every API, in the order of the keys.
        pub static APIS: &[&Api] = &[$(ApiKey::$name.info()),*];

        impl ApiKey {
            /// The API's line in the table.
            pub const fn info(self) -> &'static Api {
                match self {
                    $(ApiKey::$name => {
                        const API: Api = Api {
                            key: ApiKey::$name,
                            name: stringify!($name),
                            min: $min,
                            max: $max,
                            flexible: <$request as RequestBody>::FLEXIBLE,
                            listeners: &[$(Listener::$listener),+],
                            is_forwarded: stringify!($($forwarded)?).len() > 0,
                            right: [$(Some(Operation::$right),)? None][0],
                            quota: [$(Quota::$($quota)+,)? Quota::Time][0],
                        };
                        &API
                    })*
                }
            }

            /// The API with this key, if we have it.
            pub fn from_key(key: i16) -> Option<ApiKey> {
                match key {
                    $($key => Some(ApiKey::$name),)*
                    _ => None,
                }
            }
        }

        /// A request, decoded.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Request {
            $(#[allow(missing_docs)] $name($request),)*
        }

        /// A response to be encoded; the variant is the request's.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Response {
            $(#[allow(missing_docs)] $name($response),)*
        }

        impl Request {
            /// Passes the request to the handler of its API.
            pub fn serve_by<S, O>(self, by: S) -> O
            where
                $(S: Serve<$request, Outcome = O>,)*
            {
                match self {
                    $(Request::$name(request) => by.serve(request),)*
                }
            }
        }

        impl Response {
            /// Returns the API that this response belongs to.
            pub fn api(&self) -> ApiKey {
                match self {
                    $(Response::$name(_) => ApiKey::$name,)*
                }
            }

            /// Builds an empty response with `code` as its top-level error. A version without that field carries no
            /// error.
            pub fn refused(header: &RequestHeader, code: ErrorCode) -> Response {
                match header.api {
                    $(ApiKey::$name => {
                        Response::$name(<$response as ResponseBody>::refused(header.version, code))
                    })*
                }
            }

            /// Passes each error code in the response to `visit`, including `NONE`.
            pub fn errors(&self, visit: &mut dyn FnMut(ErrorCode)) {
                match self {
                    $(Response::$name(response) => ResponseBody::errors(response, visit),)*
                }
            }

            /// Sets the throttle time, if the version has that field (KIP-219).
            pub fn set_throttle_time(&mut self, version: i16, ms: i32) {
                match self {
                    $(Response::$name(response) => {
                        ResponseBody::set_throttle_time(response, version, ms);
                    })*
                }
            }
        }

        $(impl From<$response> for Response {
            fn from(response: $response) -> Self {
                Response::$name(response)
            }
        })*

        fn decode_body(api: ApiKey, version: i16, body: Bytes) -> Result<Request, DecodeError> {
            match api {
                $(ApiKey::$name => <$request as RequestBody>::decode(body, version).map(Request::$name),)*
            }
        }

        fn encode_body(header: &RequestHeader, response: Response) -> Result<Outgoing, EncodeError> {
            match response {
                $(Response::$name(response) => <$response as ResponseBody>::encode(response, header),)*
            }
        }
    };
}

apis! {
    Produce = 0, 3..=13, [Broker] {Produce},
        produce::ProduceRequest => messages::ProduceResponse;
    Fetch = 1, 4..=18, [Broker, Controller] {Fetch},
        fetch::FetchRequest => fetch::FetchResponse;
    ListOffsets = 2, 1..=11, [Broker],
        messages::ListOffsetsRequest => messages::ListOffsetsResponse;
    Metadata = 3, 0..=13, [Broker],
        messages::MetadataRequest => messages::MetadataResponse;
    OffsetCommit = 8, 2..=10, [Broker],
        messages::OffsetCommitRequest => messages::OffsetCommitResponse;
    OffsetFetch = 9, 1..=10, [Broker],
        messages::OffsetFetchRequest => messages::OffsetFetchResponse;
    FindCoordinator = 10, 0..=6, [Broker],
        messages::FindCoordinatorRequest => messages::FindCoordinatorResponse;
    JoinGroup = 11, 0..=9, [Broker],
        messages::JoinGroupRequest => messages::JoinGroupResponse;
    Heartbeat = 12, 0..=4, [Broker],
        messages::HeartbeatRequest => messages::HeartbeatResponse;
    LeaveGroup = 13, 0..=5, [Broker],
        messages::LeaveGroupRequest => messages::LeaveGroupResponse;
    SyncGroup = 14, 0..=5, [Broker],
        messages::SyncGroupRequest => messages::SyncGroupResponse;
    DescribeGroups = 15, 0..=6, [Broker],
        messages::DescribeGroupsRequest => messages::DescribeGroupsResponse;
    ListGroups = 16, 0..=5, [Broker],
        messages::ListGroupsRequest => messages::ListGroupsResponse;
    SaslHandshake = 17, 0..=1, [Broker, Controller],
        messages::SaslHandshakeRequest => messages::SaslHandshakeResponse;
    ApiVersions = 18, 0..=5, [Broker, Controller],
        messages::ApiVersionsRequest => messages::ApiVersionsResponse;
    CreateTopics = 19, 2..=7, [Broker, Controller] forwarded {Mutation(6)},
        messages::CreateTopicsRequest => messages::CreateTopicsResponse;
    DeleteTopics = 20, 1..=6, [Broker, Controller] forwarded {Mutation(5)},
        messages::DeleteTopicsRequest => messages::DeleteTopicsResponse;
    DeleteRecords = 21, 0..=2, [Broker],
        messages::DeleteRecordsRequest => messages::DeleteRecordsResponse;
    InitProducerId = 22, 0..=5, [Broker],
        messages::InitProducerIdRequest => messages::InitProducerIdResponse;
    OffsetForLeaderEpoch = 23, 2..=4, [Broker],
        messages::OffsetForLeaderEpochRequest => messages::OffsetForLeaderEpochResponse;
    AddPartitionsToTxn = 24, 0..=5, [Broker],
        messages::AddPartitionsToTxnRequest => messages::AddPartitionsToTxnResponse;
    AddOffsetsToTxn = 25, 0..=4, [Broker],
        messages::AddOffsetsToTxnRequest => messages::AddOffsetsToTxnResponse;
    EndTxn = 26, 0..=5, [Broker],
        messages::EndTxnRequest => messages::EndTxnResponse;
    WriteTxnMarkers = 27, 1..=2, [Broker],
        messages::WriteTxnMarkersRequest => messages::WriteTxnMarkersResponse;
    TxnOffsetCommit = 28, 0..=6, [Broker],
        messages::TxnOffsetCommitRequest => messages::TxnOffsetCommitResponse;
    DescribeAcls = 29, 1..=3, [Broker, Controller],
        messages::DescribeAclsRequest => messages::DescribeAclsResponse;
    CreateAcls = 30, 1..=3, [Broker, Controller] forwarded,
        messages::CreateAclsRequest => messages::CreateAclsResponse;
    DeleteAcls = 31, 1..=3, [Broker, Controller] forwarded,
        messages::DeleteAclsRequest => messages::DeleteAclsResponse;
    DescribeConfigs = 32, 1..=4, [Broker, Controller],
        messages::DescribeConfigsRequest => messages::DescribeConfigsResponse;
    AlterConfigs = 33, 0..=2, [Broker, Controller] forwarded,
        messages::AlterConfigsRequest => messages::AlterConfigsResponse;
    AlterReplicaLogDirs = 34, 1..=2, [Broker],
        messages::AlterReplicaLogDirsRequest => messages::AlterReplicaLogDirsResponse;
    DescribeLogDirs = 35, 1..=5, [Broker] (Describe),
        messages::DescribeLogDirsRequest => messages::DescribeLogDirsResponse;
    SaslAuthenticate = 36, 0..=2, [Broker, Controller],
        messages::SaslAuthenticateRequest => messages::SaslAuthenticateResponse;
    CreatePartitions = 37, 0..=3, [Broker, Controller] forwarded {Mutation(3)},
        messages::CreatePartitionsRequest => messages::CreatePartitionsResponse;
    CreateDelegationToken = 38, 1..=3, [Broker, Controller] forwarded,
        messages::CreateDelegationTokenRequest => messages::CreateDelegationTokenResponse;
    RenewDelegationToken = 39, 1..=2, [Broker, Controller] forwarded,
        messages::RenewDelegationTokenRequest => messages::RenewDelegationTokenResponse;
    ExpireDelegationToken = 40, 1..=2, [Broker, Controller] forwarded,
        messages::ExpireDelegationTokenRequest => messages::ExpireDelegationTokenResponse;
    DescribeDelegationToken = 41, 1..=3, [Broker, Controller],
        messages::DescribeDelegationTokenRequest => messages::DescribeDelegationTokenResponse;
    DeleteGroups = 42, 0..=3, [Broker],
        messages::DeleteGroupsRequest => messages::DeleteGroupsResponse;
    ElectLeaders = 43, 0..=2, [Broker, Controller] forwarded,
        messages::ElectLeadersRequest => messages::ElectLeadersResponse;
    IncrementalAlterConfigs = 44, 0..=1, [Broker, Controller] forwarded,
        messages::IncrementalAlterConfigsRequest => messages::IncrementalAlterConfigsResponse;
    AlterPartitionReassignments = 45, 0..=1, [Broker, Controller] forwarded,
        messages::AlterPartitionReassignmentsRequest => messages::AlterPartitionReassignmentsResponse;
    ListPartitionReassignments = 46, 0..=0, [Broker, Controller] forwarded,
        messages::ListPartitionReassignmentsRequest => messages::ListPartitionReassignmentsResponse;
    OffsetDelete = 47, 0..=0, [Broker],
        messages::OffsetDeleteRequest => messages::OffsetDeleteResponse;
    DescribeClientQuotas = 48, 0..=1, [Broker] (DescribeConfigs),
        messages::DescribeClientQuotasRequest => messages::DescribeClientQuotasResponse;
    AlterClientQuotas = 49, 0..=1, [Broker, Controller] forwarded,
        messages::AlterClientQuotasRequest => messages::AlterClientQuotasResponse;
    DescribeUserScramCredentials = 50, 0..=0, [Broker, Controller],
        messages::DescribeUserScramCredentialsRequest => messages::DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials = 51, 0..=0, [Broker, Controller] forwarded,
        messages::AlterUserScramCredentialsRequest => messages::AlterUserScramCredentialsResponse;
    Vote = 52, 0..=2, [Controller] (ClusterAction) {Exempt},
        messages::VoteRequest => messages::VoteResponse;
    BeginQuorumEpoch = 53, 0..=1, [Controller] (ClusterAction) {Exempt},
        messages::BeginQuorumEpochRequest => messages::BeginQuorumEpochResponse;
    EndQuorumEpoch = 54, 0..=1, [Controller] (ClusterAction) {Exempt},
        messages::EndQuorumEpochRequest => messages::EndQuorumEpochResponse;
    DescribeQuorum = 55, 0..=2, [Broker, Controller] forwarded (Describe),
        messages::DescribeQuorumRequest => messages::DescribeQuorumResponse;
    AlterPartition = 56, 2..=3, [Controller] (ClusterAction) {Exempt},
        messages::AlterPartitionRequest => messages::AlterPartitionResponse;
    UpdateFeatures = 57, 0..=2, [Broker, Controller] forwarded (Alter),
        messages::UpdateFeaturesRequest => messages::UpdateFeaturesResponse;
    Envelope = 58, 0..=0, [Controller] (ClusterAction) {Exempt},
        messages::EnvelopeRequest => messages::EnvelopeResponse;
    FetchSnapshot = 59, 0..=1, [Controller] (ClusterAction) {Exempt},
        messages::FetchSnapshotRequest => messages::FetchSnapshotResponse;
    DescribeCluster = 60, 0..=2, [Broker, Controller],
        messages::DescribeClusterRequest => messages::DescribeClusterResponse;
    DescribeProducers = 61, 0..=0, [Broker],
        messages::DescribeProducersRequest => messages::DescribeProducersResponse;
    BrokerRegistration = 62, 0..=4, [Controller] (ClusterAction) {Exempt},
        messages::BrokerRegistrationRequest => messages::BrokerRegistrationResponse;
    BrokerHeartbeat = 63, 0..=2, [Controller] (ClusterAction) {Exempt},
        messages::BrokerHeartbeatRequest => messages::BrokerHeartbeatResponse;
    UnregisterBroker = 64, 0..=0, [Broker, Controller] forwarded (Alter),
        messages::UnregisterBrokerRequest => messages::UnregisterBrokerResponse;
    DescribeTransactions = 65, 0..=0, [Broker],
        messages::DescribeTransactionsRequest => messages::DescribeTransactionsResponse;
    ListTransactions = 66, 0..=2, [Broker],
        messages::ListTransactionsRequest => messages::ListTransactionsResponse;
    AllocateProducerIds = 67, 0..=0, [Controller] (ClusterAction) {Exempt},
        messages::AllocateProducerIdsRequest => messages::AllocateProducerIdsResponse;
    ConsumerGroupHeartbeat = 68, 0..=1, [Broker],
        messages::ConsumerGroupHeartbeatRequest => messages::ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe = 69, 0..=1, [Broker],
        messages::ConsumerGroupDescribeRequest => messages::ConsumerGroupDescribeResponse;
    ControllerRegistration = 70, 0..=0, [Controller] (ClusterAction) {Exempt},
        messages::ControllerRegistrationRequest => messages::ControllerRegistrationResponse;
    GetTelemetrySubscriptions = 71, 0..=0, [Broker],
        messages::GetTelemetrySubscriptionsRequest => messages::GetTelemetrySubscriptionsResponse;
    PushTelemetry = 72, 0..=0, [Broker], messages::PushTelemetryRequest => messages::PushTelemetryResponse;
    AssignReplicasToDirs = 73, 0..=0, [Controller] (ClusterAction) {Exempt},
        messages::AssignReplicasToDirsRequest => messages::AssignReplicasToDirsResponse;
    ListConfigResources = 74, 0..=1, [Broker] (DescribeConfigs),
        messages::ListConfigResourcesRequest => messages::ListConfigResourcesResponse;
    DescribeTopicPartitions = 75, 0..=0, [Broker],
        messages::DescribeTopicPartitionsRequest => messages::DescribeTopicPartitionsResponse;
    ShareGroupHeartbeat = 76, 1..=1, [Broker],
        messages::ShareGroupHeartbeatRequest => messages::ShareGroupHeartbeatResponse;
    ShareGroupDescribe = 77, 1..=1, [Broker],
        messages::ShareGroupDescribeRequest => messages::ShareGroupDescribeResponse;
    ShareFetch = 78, 1..=2, [Broker] {Fetch}, messages::ShareFetchRequest => messages::ShareFetchResponse;
    ShareAcknowledge = 79, 1..=2, [Broker],
        messages::ShareAcknowledgeRequest => messages::ShareAcknowledgeResponse;
    AddRaftVoter = 80, 0..=1, [Broker, Controller] forwarded (Alter),
        messages::AddRaftVoterRequest => messages::AddRaftVoterResponse;
    RemoveRaftVoter = 81, 0..=0, [Broker, Controller] forwarded (Alter),
        messages::RemoveRaftVoterRequest => messages::RemoveRaftVoterResponse;
    UpdateRaftVoter = 82, 0..=0, [Controller] (ClusterAction) {Exempt},
        messages::UpdateRaftVoterRequest => messages::UpdateRaftVoterResponse;
    InitializeShareGroupState = 83, 0..=0, [Broker],
        messages::InitializeShareGroupStateRequest => messages::InitializeShareGroupStateResponse;
    ReadShareGroupState = 84, 0..=0, [Broker],
        messages::ReadShareGroupStateRequest => messages::ReadShareGroupStateResponse;
    WriteShareGroupState = 85, 0..=1, [Broker],
        messages::WriteShareGroupStateRequest => messages::WriteShareGroupStateResponse;
    DeleteShareGroupState = 86, 0..=0, [Broker],
        messages::DeleteShareGroupStateRequest => messages::DeleteShareGroupStateResponse;
    ReadShareGroupStateSummary = 87, 0..=1, [Broker],
        messages::ReadShareGroupStateSummaryRequest => messages::ReadShareGroupStateSummaryResponse;
    StreamsGroupHeartbeat = 88, 0..=1, [Broker],
        messages::StreamsGroupHeartbeatRequest => messages::StreamsGroupHeartbeatResponse;
    StreamsGroupDescribe = 89, 0..=1, [Broker],
        messages::StreamsGroupDescribeRequest => messages::StreamsGroupDescribeResponse;
    DescribeShareGroupOffsets = 90, 0..=1, [Broker],
        messages::DescribeShareGroupOffsetsRequest => messages::DescribeShareGroupOffsetsResponse;
    AlterShareGroupOffsets = 91, 0..=0, [Broker],
        messages::AlterShareGroupOffsetsRequest => messages::AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsets = 92, 0..=0, [Broker],
        messages::DeleteShareGroupOffsetsRequest => messages::DeleteShareGroupOffsetsResponse;
    StreamsGroupTopologyDescriptionUpdate = 93, 0..=0, [Broker],
        messages::StreamsGroupTopologyDescriptionUpdateRequest
        => messages::StreamsGroupTopologyDescriptionUpdateResponse;
    UnregisterController = 94, 0..=0, [Broker, Controller] forwarded (Alter),
        messages::UnregisterControllerRequest => messages::UnregisterControllerResponse;
    // Chronik's own API. Each call defines the ACL operations that it needs, and whether it is forwarded.
    ChronikCall = 24000, 0..=0, [Broker, Controller],
        messages::ChronikCallRequest => messages::ChronikCallResponse;
}

impl ApiKey {
    /// The number on the wire.
    pub fn key(self) -> i16 {
        self as i16
    }

    /// The API's name.
    pub fn name(self) -> &'static str {
        self.info().name
    }
}

/// Returns the API with this key, if it supports this version. ApiVersions is accepted at any version (KIP-511).
///
/// # Errors
/// An unknown key or an unsupported version. Kafka closes the connection for both.
pub(crate) fn lookup(key: i16, version: i16) -> Result<&'static Api, DecodeError> {
    let api = ApiKey::from_key(key).ok_or(DecodeError::UnknownApi { key })?.info();
    if api.has_version(version) || api.key == ApiKey::ApiVersions {
        Ok(api)
    } else {
        Err(DecodeError::UnsupportedVersion { api: api.name, version })
    }
}

/// The APIs of a listener, in the order of the keys.
pub fn supported(listener: Listener) -> impl Iterator<Item = &'static Api> {
    APIS.iter().copied().filter(move |api| api.listeners.contains(&listener))
}

/// Returns the version ranges that the ApiVersions response lists on this listener.
///
/// Produce is announced from version 0 on a broker listener though 0-2 are refused: librdkafka before 2.11 concludes
/// from a higher minimum that the broker does not support compression (KAFKA-18659,
/// `ApiKeys.PRODUCE_API_VERSIONS_RESPONSE_MIN_VERSION`).
pub fn announced(listener: Listener) -> Vec<ApiVersion> {
    supported(listener).map(|api| announce(api, listener)).collect()
}

fn announce(api: &Api, listener: Listener) -> ApiVersion {
    let min = if api.key == ApiKey::Produce && listener == Listener::Broker { 0 } else { api.min };
    ApiVersion { api_key: api.key as i16, min_version: min, max_version: api.max }
}

/// Decodes the body that [`RequestHeader::parse`] left. Bytes after the body are ignored, as Kafka ignores them.
///
/// # Errors
/// The body is not what the header says: the connection is to be closed.
pub fn decode_request(header: &RequestHeader, body: Bytes) -> Result<Request, DecodeError> {
    if header.unsupported_api_versions() {
        return Ok(Request::ApiVersions(messages::ApiVersionsRequest::default()));
    }
    decode_body(header.api, header.version, body)
}

/// Extracts the throttle time from the encoded response to a forwarded request. It is the first field in the APIs
/// under the controller mutation quota. Returns zero for all other APIs.
pub fn throttle_time(header: &RequestHeader, response: &[u8]) -> Duration {
    let is_limited =
        matches!(header.api, ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions);
    if !is_limited {
        return Duration::ZERO;
    }
    // Skip the correlation id (four bytes) and, in the flexible encoding, the empty set of tagged fields (one byte).
    let start = if header.api.info().response_has_tags(header.version) { 5 } else { 4 };
    let ms = response.get(start..).and_then(<[u8]>::first_chunk).map(|ms| i32::from_be_bytes(*ms));
    Duration::from_millis(ms.and_then(|ms| u64::try_from(ms).ok()).unwrap_or(0))
}

/// Frames the response to a request: size, response header, body.
///
/// # Errors
/// A field is set that the version cannot carry: a handler's fault.
///
/// # Panics
/// The response is not of the request's API.
pub fn encode_response(header: &RequestHeader, response: Response) -> Result<Outgoing, EncodeError> {
    assert_eq!(response.api(), header.api, "a handler answers the API it was asked");
    encode_body(header, response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Message;

    include!(concat!(env!("OUT_DIR"), "/every_api.rs"));

    #[test]
    fn the_table_is_in_the_order_of_the_keys() {
        assert!(APIS.is_sorted_by(|one, next| one.key < next.key));
        for api in APIS {
            assert_eq!(ApiKey::from_key(api.key.key()), Some(api.key));
            assert_eq!(api.key.name(), api.name);
        }
    }

    #[test]
    fn produce_is_announced_from_version_0_and_served_from_3() {
        let announced = announced(Listener::Broker);
        let produce = announced.iter().find(|api| api.api_key == 0).unwrap();
        assert_eq!((produce.min_version, produce.max_version), (0, 13));
        assert!(lookup(0, 2).is_err() && lookup(0, 3).is_ok());
        assert!(
            announced.iter().all(|api| api.api_key == 0
                || api.min_version == lookup(api.api_key, api.max_version).unwrap().min)
        );
    }

    #[test]
    fn versions_and_listeners_are_kafkas() {
        // Written by clients/programs/java/Inventory.java.
        let table = include_str!("../tests/fixtures/table.txt").replace('\t', " ");
        for api in APIS.iter().filter(|api| api.key != ApiKey::ChronikCall) {
            let listeners: String = [(Listener::Broker, " broker"), (Listener::Controller, " controller")]
                .iter()
                .filter_map(|(listener, name)| api.listeners.contains(listener).then_some(*name))
                .collect();
            let line = format!("{} {} {} {}{listeners}", api.key.key(), api.name, api.min, api.max);
            assert!(table.lines().any(|kafkas| kafkas == line), "not Kafka's: {line}");
        }
    }

    #[test]
    fn what_is_served_is_described() {
        macro_rules! find {
            ($($request:ident $response:ident),*) => {
                [$((messages::$request::KEY, messages::$request::API, messages::$request::VERSIONS)),*]
            };
        }
        let described = with_every_api!(find);
        for api in APIS {
            let (_, name, versions) = described.iter().find(|(key, ..)| *key == api.key.key()).unwrap();
            assert_eq!(*name, api.name);
            assert!(versions.min <= api.min && api.max <= versions.max, "{name}");
        }
    }
}
