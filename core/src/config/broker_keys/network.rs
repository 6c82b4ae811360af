//! Listeners, connections and request limits.

use crate::config::{
    check::Check::{Any, AnyList, AtLeast},
    key::{
        UpdateMode::{ClusterWide, PerBroker, ReadOnly},
        key, known,
    },
    kind::ConfigType::{Boolean, Int, List, Long, String},
    setting::{Text, settings},
};

settings! {
    /// Sorted by name.
    pub(super) NETWORK_KEYS: OfBroker;

    pub ADVERTISED_LISTENERS: Text = key("advertised.listeners", List, None, AnyList { empty: false }, ReadOnly, "Addresses given to clients and peers; defaults to listeners."),
    pub BACKGROUND_THREADS: i64 = known("background.threads", Int, Some("10"), AtLeast(1), ClusterWide),
    pub CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: i64 = key("connection.failed.authentication.delay.ms", Int, Some("100"), AtLeast(0), ReadOnly, "Delay before the response to a failed SASL authentication."),
    pub CONNECTIONS_MAX_IDLE_MS: i64 = key("connections.max.idle.ms", Long, Some("600000"), Any, ReadOnly, "How long an idle connection is kept."),
    pub CONNECTIONS_MAX_REAUTH_MS: i64 = key("connections.max.reauth.ms", Long, Some("0"), Any, ReadOnly, "Lifetime of a SASL session; 0 is unlimited."),
    known("early.start.listeners", List, None, AnyList { empty: true }, ReadOnly),
    pub FETCH_MAX_BYTES: i64 = key("fetch.max.bytes", Int, Some("57671680"), AtLeast(1_024), ReadOnly, "Maximum size of a Fetch response, unless its first batch is larger; at most the default takes effect."),
    known("fetch.purgatory.purge.interval.requests", Int, Some("1000"), Any, ReadOnly),
    pub INTER_BROKER_LISTENER_NAME: Text = key("inter.broker.listener.name", String, None, Any, ReadOnly, "The listener over which brokers reach one another; when unset, the one named after security.inter.broker.protocol, or else the first."),
    pub LISTENER_SECURITY_PROTOCOL_MAP: Text = key("listener.security.protocol.map", String, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), Any, PerBroker, "The security protocol of each listener name."),
    pub LISTENERS: Text = key("listeners", List, Some("PLAINTEXT://:9092"), AnyList { empty: false }, PerBroker, "The addresses this node listens on."),
    pub MAX_CONNECTION_CREATION_RATE: i64 = key("max.connection.creation.rate", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The most new connections per second; further ones wait. A listener can have its own."),
    pub MAX_CONNECTIONS: i64 = key("max.connections", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The most connections this broker accepts; further ones wait. A listener can have its own."),
    pub MAX_CONNECTIONS_PER_IP: i64 = key("max.connections.per.ip", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The most connections accepted from one address."),
    pub MAX_CONNECTIONS_PER_IP_OVERRIDES: Text = key("max.connections.per.ip.overrides", String, Some(""), Any, ClusterWide, "Other limits for some hosts, as HOST:COUNT separated by commas."),
    pub MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: i64 = key("max.incremental.fetch.session.cache.slots", Int, Some("1000"), AtLeast(0), ReadOnly, "The most incremental fetch sessions kept."),
    pub MAX_REQUEST_PARTITION_SIZE_LIMIT: i64 = key("max.request.partition.size.limit", Int, Some("2000"), AtLeast(1), ReadOnly, "The maximum number of partitions in a DescribeTopicPartitions response."),
    pub NUM_IO_THREADS: i64 = known("num.io.threads", Int, Some("8"), AtLeast(1), ClusterWide),
    pub NUM_NETWORK_THREADS: i64 = key("num.network.threads", Int, Some("3"), AtLeast(1), ClusterWide, "Threads that serve connections, including the event loop; at most one per core. Unset, the cores decide. Only the static value applies."),
    pub QUEUED_MAX_REQUEST_BYTES: i64 = key("queued.max.request.bytes", Long, Some("-1"), Any, ReadOnly, "Bytes of partly received requests and pending Produce requests before reading stops; -1 for half of seedlog.memory.budget.bytes."),
    key("queued.max.requests", Int, Some("500"), AtLeast(1), ReadOnly, "Requests held at once before reading stops.").without_effect(),
    pub REQUEST_TIMEOUT_MS: i64 = key("request.timeout.ms", Int, Some("30000"), Any, ReadOnly, "How long this node waits for a peer's response.").without_effect(),
    pub SEEDLOG_DYNAMIC_CONNECTION_LIMITS_ENABLE: bool = key("seedlog.dynamic.connection.limits.enable", Boolean, Some("true"), Any, ReadOnly, "Whether dynamic values of max.connections* apply; false undoes a lockout.").internal(),
    pub SEEDLOG_HTTP_LISTENER: Text = key("seedlog.http.listener", String, None, Any, ReadOnly, "HOST:PORT of the HTTP listener for metrics, health checks and the status page.").internal(),
    pub SEEDLOG_HTTP_SECURITY_LISTENER: Text = key("seedlog.http.security.listener", String, None, Any, ReadOnly, "The listener whose TLS settings, users and tokens the HTTP listener uses for logins.").internal(),
    pub SEEDLOG_MEMORY_BUDGET_BYTES: i64 = key("seedlog.memory.budget.bytes", Long, Some("268435456"), AtLeast(1_048_576), ReadOnly, "Memory for requests, responses, disk reads and the tails of logs, over all connections and partitions.").internal(),
    pub SEEDLOG_NETWORK_HANDOFF_MIN_BYTES: i64 = key("seedlog.network.handoff.min.bytes", Int, Some("32768"), AtLeast(0), ReadOnly, "A read or a response of this size moves its connection to an I/O thread; 0 moves every connection.").internal(),
    pub SEEDLOG_RECORD_DIR: Text = key("seedlog.record.dir", String, None, Any, ReadOnly, "The directory in which the node records its inputs for `seedlog replay`.").internal(),
    pub SEEDLOG_RECORD_DIR_MAX_BYTES: i64 = key("seedlog.record.dir.max.bytes", Long, Some("4294967296"), AtLeast(1_048_576), ReadOnly, "The size of a node's recordings; a start deletes the oldest to make room for a new one.").internal(),
    pub SEEDLOG_RECORD_FILE_MAX_BYTES: i64 = key("seedlog.record.file.max.bytes", Long, Some("1073741824"), AtLeast(1_048_576), ReadOnly, "The size at which a recording stops.").internal(),
    known("socket.connection.setup.timeout.max.ms", Long, Some("30000"), Any, ReadOnly),
    known("socket.connection.setup.timeout.ms", Long, Some("10000"), Any, ReadOnly),
    pub SOCKET_LISTEN_BACKLOG_SIZE: i64 = key("socket.listen.backlog.size", Int, Some("50"), AtLeast(1), ReadOnly, "Connections that may wait to be accepted; it only raises the built-in 1024."),
    pub SOCKET_RECEIVE_BUFFER_BYTES: i64 = key("socket.receive.buffer.bytes", Int, Some("102400"), Any, ReadOnly, "The receive buffer of an accepted connection. With -1 or the default, the operating system sizes it."),
    pub SOCKET_REQUEST_MAX_BYTES: i64 = key("socket.request.max.bytes", Int, Some("104857600"), AtLeast(1), ReadOnly, "The largest request accepted."),
    pub SOCKET_SEND_BUFFER_BYTES: i64 = key("socket.send.buffer.bytes", Int, Some("102400"), Any, ReadOnly, "The send buffer of an accepted connection. With -1 or the default, the operating system sizes it."),
}
