//! The request handlers, one file per API. Each file's doc comment is its specification: what each version adds, and
//! which response is sent when.
//!
//! A handler that never waits returns its response. One that may wait returns a future, which is first polled
//! immediately.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod chronik_call;
mod configs;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod controller;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_share_group_state;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod envelope;
mod expire_delegation_token;
mod fetch;
mod find_coordinator;
mod get_telemetry_subscriptions;
mod grants;
mod groups;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod initialize_share_group_state;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
pub(crate) mod loggers;
mod metadata;
pub(crate) mod node_configs;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod push_telemetry;
mod quorum;
mod read_share_group_state;
mod read_share_group_state_summary;
mod renew_delegation_token;
mod repeats;
mod sasl_authenticate;
mod sasl_handshake;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_state;
mod shares;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod sync_group;
mod tokens;
mod topics;
mod transactions;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_share_group_state;
mod write_txn_markers;

/// Declares a file's API and its handler, as in `serve!(HeartbeatRequest => async handle)`. Also defines the aliases
/// `Request` and `Response` for the API's messages. The syntax after the arrow is the same as for [`route`].
macro_rules! serve {
    ($request:ident => $($handler:tt)+) => {
        type Request = chronik_wire::messages::$request;
        type Response = <Request as chronik_wire::messages::RequestMessage>::Response;
        crate::api::route!(Request => $($handler)+);
    };
}
use serve;

/// Routes a request type to its handler. Put `async` before the name of a handler that returns a future.
///
/// With `, else error_code` or `, else error_code, error_message` the handler returns a `Result`. An error is answered
/// with an empty `Response` that has these fields set.
macro_rules! route {
    (@refused $($field:ident),+) => {
        |error| {
            let refused = crate::reply::Refused::from(error);
            Response { $($field: refused.$field,)+ ..Default::default() }
        }
    };
    (@serve $request:ty, |$context:ident, $body:ident| $started:expr) => {
        impl chronik_wire::Serve<$request> for crate::context::RequestContext {
            type Outcome = crate::reply::Started;

            fn serve(self, $body: $request) -> crate::reply::Started {
                let $context = self;
                $started
            }
        }
    };
    ($request:ty => async $handle:path, else $($field:ident),+) => {
        crate::api::route!(@serve $request, |context, request| crate::reply::parked(async move {
            $handle(&context, request).await.unwrap_or_else(crate::api::route!(@refused $($field),+))
        }));
    };
    ($request:ty => async $handle:path) => {
        crate::api::route!(@serve $request, |context, request| crate::reply::parked($handle(context, request)));
    };
    ($request:ty => $handle:path, else $($field:ident),+) => {
        crate::api::route!(@serve $request, |context, request| {
            $handle(&context, request).unwrap_or_else(crate::api::route!(@refused $($field),+)).into()
        });
    };
    ($request:ty => $handle:path) => {
        crate::api::route!(@serve $request, |context, request| $handle(&context, request).into());
    };
}
use route;
