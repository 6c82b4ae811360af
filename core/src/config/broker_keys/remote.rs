//! Tiered storage configs.

use crate::config::{
    check::Check::{Any, AtLeast, NonEmpty, Ratio},
    key::{
        UpdateMode::{ClusterWide, ReadOnly},
        key, known,
    },
    kind::ConfigType::{Boolean, Double, Int, Long, String},
    setting::{Text, settings},
};

settings! {
    /// Sorted by name.
    pub(super) REMOTE_KEYS: OfBroker;

    pub LOG_REMOTE_COPY_LAG_BYTES: i64 = known("log.remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), ClusterWide),
    pub LOG_REMOTE_COPY_LAG_MS: i64 = known("log.remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), ClusterWide),
    pub REMOTE_FETCH_MAX_WAIT_MS: i64 = key("remote.fetch.max.wait.ms", Int, Some("500"), AtLeast(1), ClusterWide, "How long a fetch without records waits for the object store, if its own wait is shorter."),
    pub REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS: i64 = key("remote.list.offsets.request.timeout.ms", Long, Some("30000"), AtLeast(1), ClusterWide, "How long a lookup by time waits for the object store."),
    known("remote.log.index.file.cache.total.size.bytes", Long, Some("1073741824"), AtLeast(1), ClusterWide),
    known("remote.log.index.file.cache.ttl.ms", Long, Some("900000"), AtLeast(-1), ReadOnly).internal(),
    known("remote.log.manager.copier.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide),
    pub REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND: i64 = key("remote.log.manager.copy.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "How fast a broker uploads records."),
    known("remote.log.manager.copy.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly),
    known("remote.log.manager.copy.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly),
    known("remote.log.manager.expiration.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide),
    pub REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND: i64 = key("remote.log.manager.fetch.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "How fast a broker downloads records."),
    known("remote.log.manager.fetch.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly),
    known("remote.log.manager.fetch.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly),
    known("remote.log.manager.follower.thread.pool.size", Int, Some("2"), AtLeast(1), ClusterWide),
    pub REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: i64 = key("remote.log.manager.task.interval.ms", Long, Some("30000"), AtLeast(1), ReadOnly, "How often a broker checks for uploads and remote retention, and backs up metadata and group offsets."),
    known("remote.log.manager.task.retry.backoff.max.ms", Long, Some("30000"), AtLeast(1), ReadOnly).internal(),
    known("remote.log.manager.task.retry.backoff.ms", Long, Some("500"), AtLeast(1), ReadOnly).internal(),
    known("remote.log.manager.task.retry.jitter", Double, Some("0.2"), Ratio { min: "0", max: "0.5" }, ReadOnly).internal(),
    known("remote.log.manager.thread.pool.size", Int, Some("2"), AtLeast(1), ReadOnly),
    known("remote.log.metadata.custom.metadata.max.bytes", Int, Some("128"), AtLeast(0), ReadOnly),
    known("remote.log.metadata.manager.class.name", String, Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"), NonEmpty, ReadOnly),
    known("remote.log.metadata.manager.class.path", String, None, Any, ReadOnly),
    known("remote.log.metadata.manager.impl.prefix", String, Some("rlmm.config."), NonEmpty, ReadOnly),
    known("remote.log.metadata.manager.listener.name", String, None, NonEmpty, ReadOnly),
    known("remote.log.reader.max.pending.tasks", Int, Some("100"), AtLeast(1), ReadOnly),
    known("remote.log.reader.threads", Int, Some("10"), AtLeast(1), ClusterWide),
    known("remote.log.storage.manager.class.name", String, None, NonEmpty, ReadOnly),
    known("remote.log.storage.manager.class.path", String, None, Any, ReadOnly),
    known("remote.log.storage.manager.impl.prefix", String, Some("rsm.config."), NonEmpty, ReadOnly),
    pub REMOTE_LOG_STORAGE_SYSTEM_ENABLE: bool = key("remote.log.storage.system.enable", Boolean, Some("false"), Any, ReadOnly, "Whether topics may use tiered storage. A broker also needs seedlog.remote.storage.url."),
    pub SEEDLOG_REMOTE_AUDIT_MAX_REQUESTS: i64 = key("seedlog.remote.audit.max.requests", Int, Some("64"), AtLeast(0), ClusterWide, "How many requests the audit of the store makes per remote.log.manager.task.interval.ms; 0 turns it off.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_CREDENTIALS_FILE: Text = key("seedlog.remote.storage.credentials.file", String, None, NonEmpty, ReadOnly, "An AWS shared credentials file, which replaces the AWS_* variables and may change at run time.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_ENDPOINT: Text = key("seedlog.remote.storage.endpoint", String, None, NonEmpty, ReadOnly, "The URL of an S3-compatible server; by default AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or Amazon S3.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_INSTANCE_ROLE: bool = key("seedlog.remote.storage.instance.role", Boolean, None, Any, ReadOnly, "Whether to ask the EC2 metadata service for credentials if there are no others; by default, if AWS_EC2_METADATA_SERVICE_ENDPOINT is set.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_PATH_STYLE: bool = key("seedlog.remote.storage.path.style", Boolean, None, Any, ReadOnly, "Whether the bucket is named in the path instead of the host; by default, if an endpoint is set.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_REGION: Text = key("seedlog.remote.storage.region", String, None, NonEmpty, ReadOnly, "The region of the bucket; by default AWS_REGION, AWS_DEFAULT_REGION or us-east-1.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_TAKEOVER: i64 = key("seedlog.remote.storage.takeover", Long, None, AtLeast(-1), ClusterWide, "Voids the claims to the store up to this number, which status names. With -1, which a forced quorum sets, the cluster only reads the store.").internal(),
    pub SEEDLOG_REMOTE_STORAGE_URL: Text = key("seedlog.remote.storage.url", String, None, NonEmpty, ReadOnly, "The object store of all brokers: s3://BUCKET/PREFIX or file:///DIRECTORY.").internal(),
    pub SEEDLOG_REMOTE_SWEEP_INTERVAL_MS: i64 = key("seedlog.remote.sweep.interval.ms", Long, Some("3600000"), AtLeast(100), ReadOnly, "How often the store is listed to delete orphaned objects.").internal(),
    pub SEEDLOG_REMOTE_UPLOAD_MAX_WAIT_MS: i64 = key("seedlog.remote.upload.max.wait.ms", Long, Some("600000"), AtLeast(100), ReadOnly, "How long a stable record waits for its upload to start, if its segment has not rolled.").internal(),
}
