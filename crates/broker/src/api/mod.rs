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
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_share_group_state;
mod write_txn_markers;

/// Declares the handler of an API: `serve!(Request => handle)`, with `async` before a handler that may wait.
macro_rules! serve {
    ($request:ty => async $handle:path) => {
        impl chronik_wire::Serve<$request> for crate::context::RequestContext {
            type Outcome = crate::reply::Started;

            fn serve(self, request: $request) -> crate::reply::Started {
                crate::reply::parked($handle(self, request))
            }
        }
    };
    ($request:ty => $handle:path) => {
        impl chronik_wire::Serve<$request> for crate::context::RequestContext {
            type Outcome = crate::reply::Started;

            fn serve(self, request: $request) -> crate::reply::Started {
                $handle(&self, request).into()
            }
        }
    };
}
use serve;
