//! `chronik tier`: commands for tiered storage.

mod cat;
mod catalog;
mod kafka_config;
mod rebuild;
mod recall;
mod restore;
mod source;
mod status;
mod verify;

crate::subcommands! {
    /// Show how much of each tiered topic is local, remote and waiting for upload, and each broker's requests
    Status(status::Arguments) => status::run,
    /// Compare the bucket with the cluster's catalog: holes; missing, damaged, unlisted and foreign objects
    Verify(verify::Arguments) => verify::run,
    /// Enter the bucket's segments that the cluster's catalog has lost, or that have replaced restored ones
    Rebuild(rebuild::Arguments) => rebuild::run,
    /// Print a topic's records from the bucket, without a cluster
    Cat(cat::Arguments) => cat::run,
    /// Give a cluster the topics, schemas and groups' offsets of another from its bucket, or follow them read-only
    Restore(restore::Arguments) => restore::run,
    /// Copy a topic's remote records back to the disks of all its replicas
    Recall(recall::Arguments) => recall::run,
    /// Print the lines of server.properties with which Kafka and Aiven's plugin use the same store
    KafkaConfig(kafka_config::Arguments) => kafka_config::run,
}
