//! Keys that Kafka passes to its plugins for tiered storage: Aiven's, `LocalTieredStorage`, and the metadata manager.

use super::rows::*;

keys! { PLUGINS, Broker;
    "rlmm.config.remote.log.metadata.topic.min.isr", Short = "2", Min(1), Low, ReadOnly, public, Acts,
        "min.insync.replicas of __remote_log_metadata.";
    "rlmm.config.remote.log.metadata.topic.num.partitions", Int = "50", Min(1), Low, ReadOnly, public, Acts,
        "Partitions of __remote_log_metadata.";
    "rlmm.config.remote.log.metadata.topic.replication.factor", Short = "3", Min(1), Low, ReadOnly, public, Acts,
        "Replication factor of __remote_log_metadata.";
    "rlmm.config.remote.log.metadata.topic.retention.ms", Long = "-1", Min(-1), Low, ReadOnly, public, Acts,
        "Retention of __remote_log_metadata; it must exceed that of every tiered topic.";
    "rsm.config.chunk.size", Int = "4194304", Range(1, 1_073_741_823), Low, ReadOnly, public, Acts,
        "Size of the chunks in which a segment is compressed and encrypted.";
    "rsm.config.compression.enabled", Boolean = "false", Any, Medium, ReadOnly, public, Acts,
        "Whether segments are compressed with zstd before they are uploaded.";
    "rsm.config.compression.heuristic.enabled", Boolean = "false", Any, Low, ReadOnly, public, Acts,
        "Whether a segment whose first batch is compressed is uploaded as it is.";
    "rsm.config.custom.metadata.fields.include", List = "",
        ListOfOrEmpty(&["REMOTE_SIZE", "OBJECT_PREFIX", "OBJECT_KEY"]), Low, ReadOnly, public, Acts,
        "What __remote_log_metadata records about the objects of a segment.";
    "rsm.config.dir", String = null, Any, Low, ReadOnly, public, Acts,
        "Folder of LocalTieredStorage.";
    "rsm.config.encryption.enabled", Boolean = "false", Any, Medium, ReadOnly, public, Acts,
        "Whether segments are encrypted before they are uploaded.";
    "rsm.config.encryption.key.pair.id", String = null, Any, Low, ReadOnly, public, Acts,
        "Id of the RSA key pair for new segments.";
    "rsm.config.encryption.key.pairs", List = "", Texts, Low, ReadOnly, public, Acts,
        "Ids of all key pairs; this key plus .ID.public.key.file and .ID.private.key.file names their PEM files.";
    "rsm.config.key.prefix", String = "", Any, Medium, ReadOnly, public, Acts,
        "What the keys of all objects begin with; no slash is added.";
    "rsm.config.segment.format", String = "kafka", Any, Low, ReadOnly, public, Acts,
        "Format of the objects; only kafka is supported.";
    "rsm.config.storage.aws.access.key.id", Password = null, Any, Medium, ReadOnly, public, Acts,
        "Access key id for S3; unset takes credentials from the environment, the pod or the instance.";
    "rsm.config.storage.aws.certificate.check.enabled", Boolean = "true", Any, Low, ReadOnly, public, Acts,
        "Whether the certificate of the S3 endpoint is verified.";
    "rsm.config.storage.aws.checksum.check.enabled", Boolean = "false", Any, Low, ReadOnly, public, Acts,
        "Whether uploads to S3 carry a SHA-256 checksum, which the store verifies and keeps.";
    "rsm.config.storage.aws.credentials.file", String = null, Any, Low, ReadOnly, public, Acts,
        "Properties file with aws.access.key.id, aws.secret.access.key and aws.session.token; it may change.";
    "rsm.config.storage.aws.credentials.provider.class", Class = null, Any, Low, ReadOnly, public, Acts,
        "One of the AWS SDK's own credential providers, to be used instead of the default chain.";
    "rsm.config.storage.aws.secret.access.key", Password = null, Any, Medium, ReadOnly, public, Acts,
        "Secret access key for S3.";
    "rsm.config.storage.aws.session.token", Password = null, Any, Low, ReadOnly, public, Acts,
        "Session token that belongs to the access key.";
    "rsm.config.storage.azure.account.key", Password = null, Any, Medium, ReadOnly, public, Acts,
        "Key of the storage account; unset takes credentials from the environment, the pod or the machine.";
    "rsm.config.storage.azure.account.name", String = null, Any, Medium, ReadOnly, public, Acts,
        "Name of the Azure storage account.";
    "rsm.config.storage.azure.connection.string", Password = null, Any, Low, ReadOnly, public, Acts,
        "Connection string of the storage account.";
    "rsm.config.storage.azure.container.name", String = null, Any, Medium, ReadOnly, public, Acts,
        "Azure container of the remote segments.";
    "rsm.config.storage.azure.endpoint.url", String = null, Any, Low, ReadOnly, public, Acts,
        "URL of the account's blob service, if it is not the usual one.";
    "rsm.config.storage.azure.sas.token", Password = null, Any, Low, ReadOnly, public, Acts,
        "Shared access signature for the container.";
    "rsm.config.storage.azure.upload.block.size", Int = "8388608", Min(102_400), Low, ReadOnly, public, Acts,
        "Size of the blocks in which large objects are uploaded to Azure.";
    "rsm.config.storage.backend.class", Class = null, Any, Medium, ReadOnly, public, Acts,
        "The plugin's class S3Storage, GcsStorage, AzureBlobStorage or FileSystemStorage, with its package.";
    "rsm.config.storage.gcs.bucket.name", String = null, Any, Medium, ReadOnly, public, Acts,
        "Google Cloud Storage bucket of the remote segments.";
    "rsm.config.storage.gcs.credentials.default", Boolean = null, Any, Low, ReadOnly, public, Acts,
        "Whether Application Default Credentials are used, as they are if nothing is set; false sends none.";
    "rsm.config.storage.gcs.credentials.json", Password = null, Any, Low, ReadOnly, public, Acts,
        "Key of a Google service account, as JSON.";
    "rsm.config.storage.gcs.credentials.path", String = null, Any, Low, ReadOnly, public, Acts,
        "JSON file with Google credentials or an access_token; it may change.";
    "rsm.config.storage.gcs.endpoint.url", String = null, Any, Low, ReadOnly, public, Acts,
        "URL of Google Cloud Storage, if it is not the usual one.";
    "rsm.config.storage.gcs.resumable.upload.chunk.size", Int = "8388608", Min(262_144), Low, ReadOnly, public,
        Acts,
        "Size of the parts in which large objects are uploaded to Google; at least 5 MiB are used.";
    "rsm.config.storage.proxy.host", String = null, Any, Low, ReadOnly, public, Refused("a SOCKS5 proxy"),
        "SOCKS5 proxy for the object store.";
    "rsm.config.storage.root", String = null, Any, Low, ReadOnly, public, Acts,
        "Folder of FileSystemStorage. It must exist.";
    "rsm.config.storage.s3.api.call.attempt.timeout", Long = null, Min(1), Low, ReadOnly, public, Acts,
        "Milliseconds after which one attempt of a request to S3 is given up.";
    "rsm.config.storage.s3.api.call.timeout", Long = null, Min(1), Low, ReadOnly, public, Acts,
        "Milliseconds after which a request to S3 is given up; unset allows more time for more bytes.";
    "rsm.config.storage.s3.bucket.name", String = null, Any, Medium, ReadOnly, public, Acts,
        "S3 bucket of the remote segments.";
    "rsm.config.storage.s3.endpoint.url", String = null, Any, Medium, ReadOnly, public, Acts,
        "URL of a store that is compatible with S3; unset takes AWS_ENDPOINT_URL, or else AWS.";
    "rsm.config.storage.s3.multipart.upload.part.size", Int = "8388608", Min(5_242_880), Low, ReadOnly, public,
        Acts,
        "Size of the parts in which large objects are uploaded to S3.";
    "rsm.config.storage.s3.path.style.access.enabled", Boolean = null, Any, Low, ReadOnly, public, Acts,
        "Whether the bucket is named in the path of URLs rather than in their host; unset decides by the endpoint.";
    "rsm.config.storage.s3.region", String = null, Any, Medium, ReadOnly, public, Acts,
        "Region of the S3 bucket; unset takes AWS_REGION, or else us-east-1.";
    "rsm.config.storage.s3.storage.class", String = "STANDARD", NonEmpty, Low, ReadOnly, public, Acts,
        "S3 storage class of new objects.";
    "rsm.config.upload.rate.limit.bytes.per.second", Int = null, Range(1_048_576, 1_000_000_000), Low, ReadOnly,
        public, Acts,
        "Most bytes per second copied to remote storage, besides remote.log.manager.copy.max.bytes.per.second.";
}
