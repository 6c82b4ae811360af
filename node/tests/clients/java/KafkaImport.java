import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.*;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/**
 * The clients of the import stage. Arguments: a mode, the broker's address, Kafka's version, and the suffix of this round's names.
 *
 * <p>`dump` prints all that a broker serves. `run` creates a round's state and keeps clients running until a line arrives on
 * standard input; it then verifies that they lost and repeated nothing. `fixture` writes the data of the Rust tests.
 */
public final class KafkaImport {
    /** No transaction may time out between two dumps. */
    private static final int TRANSACTION_MS = 900_000;
    private static final Map<String, String> COMPACTED =
        Map.of("cleanup.policy", "compact", "segment.ms", "300", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "500");

    private final String address;
    private final String version;
    private final String suffix;
    private final Admin admin;

    private KafkaImport(String address, String version, String suffix) {
        this.address = address;
        this.version = version;
        this.suffix = suffix;
        admin = Admin.create(settings("admin"));
    }

    public static void main(String[] args) {
        try {
            KafkaImport self = new KafkaImport(args[1], args[2], args[3]);
            switch (args[0]) {
                case "dump" -> self.dump();
                case "run" -> self.run();
                case "fixture" -> self.fixture();
                default -> throw new IllegalArgumentException(args[0]);
            }
        } catch (Exception | AssertionError error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    /** KRaft has had SCRAM since Kafka 3.5. */
    private boolean hasScram() {
        return !version.startsWith("3.3") && !version.startsWith("3.4");
    }

    private Properties settings(String user) {
        boolean isScram = !user.equals("admin") && hasScram();
        String module = isScram ? "scram.ScramLoginModule" : "plain.PlainLoginModule";
        Properties settings = new Properties();
        settings.put("bootstrap.servers", address);
        settings.put("security.protocol", "SASL_PLAINTEXT");
        settings.put("sasl.mechanism", isScram ? "SCRAM-SHA-256" : "PLAIN");
        settings.put("sasl.jaas.config",
            "org.apache.kafka.common.security." + module + " required username=\"" + user + "\" password=\"secret\";");
        settings.put("reconnect.backoff.max.ms", "200");
        return settings;
    }

    private Producer<String, String> producer(String transactionalId) {
        Properties settings = settings("app");
        settings.put("max.block.ms", "120000");
        if (transactionalId != null) {
            settings.put("transactional.id", transactionalId + suffix);
            settings.put("transaction.timeout.ms", TRANSACTION_MS);
        }
        Producer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        if (transactionalId != null) {
            producer.initTransactions();
        }
        return producer;
    }

    private Consumer<String, String> consumer(String user, Map<String, String> more) {
        Properties settings = settings(user);
        settings.putAll(Map.of("auto.offset.reset", "earliest", "fetch.max.wait.ms", "20", "max.poll.records", "10000"));
        settings.putAll(more);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private void create(String topic, int partitions, Map<String, String> configs) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic + suffix, partitions, (short) 1).configs(configs))).all().get();
    }

    private void configure(ConfigResource.Type type, String name, String key, String value) throws Exception {
        AlterConfigOp change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), List.of(change))).all().get();
    }

    private static AclBinding acl(ResourceType type, String name, String user, AclPermissionType permission) {
        return new AclBinding(new ResourcePattern(type, name, PatternType.LITERAL),
            new AccessControlEntry("User:" + user, "*", AclOperation.ALL, permission));
    }

    /** Each kind of metadata is also removed once, so that an import must replay removals. */
    private void createAccess() throws Exception {
        AclBinding removed = acl(ResourceType.TOPIC, "*", "former", AclPermissionType.ALLOW);
        List<AclBinding> acls = new ArrayList<>(List.of(removed, acl(ResourceType.TOPIC, "secret" + suffix, "app", AclPermissionType.DENY)));
        for (ResourceType type : List.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)) {
            acls.add(acl(type, "*", "app", AclPermissionType.ALLOW));
        }
        admin.createAcls(acls).all().get();
        admin.deleteAcls(List.of(removed.toFilter())).all().get();

        if (hasScram()) {
            for (String user : List.of("app", "former", "user" + suffix)) {
                ScramCredentialInfo info = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
                admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(user, info, "secret"))).all().get();
            }
            admin.alterUserScramCredentials(List.of(new UserScramCredentialDeletion("former", ScramMechanism.SCRAM_SHA_256))).all().get();
        }

        quota(Map.of("user", "user" + suffix, "client-id", "batch"), "producer_byte_rate", 1e6);
        quota(Collections.singletonMap("client-id", null), "request_percentage", 900.5);
        quota(Map.of("ip", "192.0.2.1"), "connection_creation_rate", 5.0);
        quota(Map.of("user", "former"), "consumer_byte_rate", 1e6);
        quota(Map.of("user", "former"), "consumer_byte_rate", null);
        configure(ConfigResource.Type.BROKER, "", "message.max.bytes", "2000000");
        configure(ConfigResource.Type.BROKER, "1", "log.index.interval.bytes", "2048");
    }

    private void quota(Map<String, String> entity, String key, Double value) throws Exception {
        ClientQuotaAlteration.Op change = new ClientQuotaAlteration.Op(key, value);
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(entity), List.of(change)))).all().get();
    }

    private void fixture() throws Exception {
        createAccess();
        create("orders", 1, Map.of("retention.ms", "-1", "segment.ms", "1000"));
        create("large", 1, Map.of("retention.ms", "-1", "segment.bytes", "1500000"));
        create("payments", 1, Map.of("retention.ms", "-1"));
        create("table", 1, COMPACTED);
        Producer<String, String> plain = producer(null);
        for (int number = 0; number < 30; number++) {
            plain.send(new ProducerRecord<>("orders", "" + number)).get();
            plain.send(new ProducerRecord<>("large", "x".repeat(100_000))).get();
            plain.send(new ProducerRecord<>("table", "key" + number % 3, "" + number)).get();
            Thread.sleep(number % 10 == 9 ? 1_500 : 0);
        }
        plain.send(new ProducerRecord<>("table", "last", "30")).get();
        admin.deleteRecords(Map.of(new TopicPartition("orders", 0), RecordsToDelete.beforeOffset(5))).all().get();
        admin.alterConsumerGroupOffsets("billing", Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(20))).all().get();

        Producer<String, String> payer = producer("payer");
        for (String outcome : List.of("committed", "aborted", "committed", "open")) {
            payer.beginTransaction();
            payer.send(new ProducerRecord<>("payments", outcome)).get();
            if (outcome.equals("committed")) {
                payer.commitTransaction();
            } else if (outcome.equals("aborted")) {
                payer.abortTransaction();
            }
        }
        // For the cleaner and the checkpoints.
        Thread.sleep(3_000);
    }

    private void run() throws Exception {
        createAccess();
        create("events", 2, Map.of("segment.ms", "2000"));
        create("counts", 2, COMPACTED);
        create("ledger", 2, Map.of("segment.ms", "1000", "compression.type", "lz4"));
        create("table", 1, COMPACTED);
        create("large", 1, Map.of("segment.bytes", "1500000", "file.delete.delay.ms", "0"));
        create("open", 1, Map.of());
        create("again", 1, Map.of("retention.bytes", "1000000000"));

        // Kafka applies ACLs and users a moment after it has committed them.
        Thread.sleep(500);
        try (Producer<String, String> plain = producer(null)) {
            plain.send(new ProducerRecord<>("again" + suffix, "deleted")).get();
            for (int number = 0; number < 50; number++) {
                plain.send(new ProducerRecord<>("large" + suffix, "x".repeat(100_000)));
            }
        }
        TopicPartition large = new TopicPartition("large" + suffix, 0);
        admin.deleteRecords(Map.of(large, RecordsToDelete.beforeOffset(17))).all().get();
        admin.deleteTopics(List.of("again" + suffix)).all().get();
        create("again", 2, Map.of());
        Producer<String, String> open = producer("open");
        open.beginTransaction();
        open.send(new ProducerRecord<>("open" + suffix, "before")).get();

        AtomicBoolean isRunning = new AtomicBoolean(true);
        Set<String> committed = ConcurrentHashMap.newKeySet();
        ExecutorService threads = Executors.newCachedThreadPool();
        Future<?> writer = threads.submit(() -> transact(isRunning, committed));
        Future<List<String>> reader = threads.submit(() -> follow(writer, committed));
        KafkaStreams streams = count();
        while (streams.state() != KafkaStreams.State.RUNNING) {
            Thread.sleep(50);
        }
        for (String topic : List.of("__consumer_offsets", "__transaction_state")) {
            configure(ConfigResource.Type.TOPIC, topic, "segment.ms", "1000");
        }
        System.out.println("running");
        System.in.read();

        isRunning.set(false);
        open.send(new ProducerRecord<>("open" + suffix, "after"));
        open.commitTransaction();
        writer.get();
        List<String> seen = reader.get(120, TimeUnit.SECONDS);
        require(seen.size() == committed.size() && committed.containsAll(seen), "the consumer read each committed record once");
        require(read(partitions("open"), "read_committed").size() == 2, "the open transaction is committed whole");
        awaitCounts();

        // Kafka's files must outlast this.
        admin.deleteRecords(Map.of(large, RecordsToDelete.beforeOffset(50))).all().get();
        admin.deleteTopics(List.of("large" + suffix)).all().get();
        System.out.println("verified " + committed.size() + " committed records");
    }

    private Void transact(AtomicBoolean isRunning, Set<String> committed) throws Exception {
        Producer<String, String> producer = producer("writer");
        for (int number = 0; isRunning.get(); number++) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("ledger" + suffix, "key" + number, "" + number));
            producer.send(new ProducerRecord<>("table" + suffix, "key" + number % 7, number % 5 == 0 ? null : "" + number));
            producer.flush();
            Thread.sleep(10);
            if (number % 3 == 0) {
                producer.abortTransaction();
            } else {
                producer.commitTransaction();
                committed.add("" + number);
            }
        }
        return null;
    }

    private List<String> follow(Future<?> writer, Set<String> committed) {
        String protocol = version.startsWith("3.") ? "classic" : "consumer";
        Consumer<String, String> consumer = consumer("app", Map.of("group.id", "reader" + suffix, "group.protocol", protocol,
            "isolation.level", "read_committed", "auto.commit.interval.ms", "200"));
        consumer.subscribe(List.of("ledger" + suffix));
        List<String> seen = new ArrayList<>();
        while (!writer.isDone() || !new HashSet<>(seen).containsAll(committed)) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> seen.add(record.value()));
        }
        return seen;
    }

    private KafkaStreams count() {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("events" + suffix, Consumed.with(Serdes.String(), Serdes.String()))
            .groupByKey()
            .count(Materialized.<String, Long>as(org.apache.kafka.streams.state.Stores.inMemoryKeyValueStore("totals"))
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream()
            .mapValues(String::valueOf)
            .to("counts" + suffix, Produced.with(Serdes.String(), Serdes.String()));
        Properties settings = settings("app");
        settings.putAll(Map.of("application.id", "counter" + suffix, "processing.guarantee", "exactly_once_v2", "state.dir", "streams-state",
            "producer.transaction.timeout.ms", TRANSACTION_MS, "replication.factor", 1));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        return streams;
    }

    private void awaitCounts() throws Exception {
        Map<String, String> expected = read(partitions("events"), "read_committed").stream()
            .collect(Collectors.groupingBy(ConsumerRecord::key, Collectors.collectingAndThen(Collectors.counting(), String::valueOf)));
        Map<String, String> counts = new HashMap<>();
        for (long end = System.currentTimeMillis() + 120_000; !counts.equals(expected); Thread.sleep(200)) {
            require(System.currentTimeMillis() < end, "the counts " + counts + " become " + expected);
            read(partitions("counts"), "read_committed").forEach(record -> counts.put(record.key(), record.value()));
        }
    }

    private List<TopicPartition> partitions(String topic) throws Exception {
        return partitions(admin.describeTopics(List.of(topic + suffix)).allTopicNames().get().values());
    }

    private static List<TopicPartition> partitions(Collection<TopicDescription> topics) {
        return topics.stream().flatMap(topic -> topic.partitions().stream().map(it -> new TopicPartition(topic.name(), it.partition()))).toList();
    }

    private List<ConsumerRecord<String, String>> read(List<TopicPartition> partitions, String isolation) {
        Consumer<String, String> consumer = consumer("admin", Map.of("isolation.level", isolation));
        consumer.assign(partitions);
        Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
            consumer.poll(Duration.ofMillis(100)).forEach(records::add);
        }
        consumer.close();
        return records;
    }

    private void dump() throws Exception {
        Set<String> lines = new TreeSet<>();
        Map<String, TransactionDescription> transactions = dumpTransactions(lines);
        Set<String> names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        Collection<TopicDescription> topics = admin.describeTopics(names).allTopicNames().get().values();
        topics.forEach(topic -> lines.add("topic " + topic.name() + " " + topic.topicId() + " " + topic.partitions().size()));
        admin.describeProducers(partitions(topics)).all().get().values().forEach(state -> state.activeProducers().forEach(producer ->
            transactions.forEach((id, it) -> {
                if (it.producerId() == producer.producerId() && it.state() != TransactionState.ONGOING
                    && producer.currentTransactionStartOffset().isPresent()) {
                    lines.add("hanging " + id);
                }
            })));
        Set<String> compacted = dumpConfigs(lines, names);
        dumpRecords(lines, partitions(topics.stream().filter(topic -> !topic.isInternal()).toList()), compacted);

        lines.add("cluster " + admin.describeCluster().clusterId().get());
        admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> lines.add("acl " + acl));
        admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().forEach((entity, quotas) -> lines.add("quota " + entity + quotas));
        if (hasScram()) {
            admin.describeUserScramCredentials().all().get().values().forEach(user -> lines.add("user " + user));
        }
        for (GroupListing group : admin.listGroups().all().get()) {
            admin.listConsumerGroupOffsets(group.groupId()).partitionsToOffsetAndMetadata().get()
                .forEach((partition, offset) -> lines.add("offset " + group.groupId() + " " + partition + " " + offset));
        }
        lines.forEach(System.out::println);
    }

    /** Waits until the coordinators have loaded, and have completed the transactions whose outcome was decided. */
    private Map<String, TransactionDescription> dumpTransactions(Set<String> lines) throws Exception {
        List<String> ids = admin.listTransactions().all().get().stream().map(TransactionListing::transactionalId).toList();
        Map<String, TransactionDescription> transactions = admin.describeTransactions(ids).all().get();
        if (ids.isEmpty() || transactions.values().stream().anyMatch(it -> it.state().name().startsWith("PREPARE"))) {
            Thread.sleep(100);
            return dumpTransactions(lines);
        }
        transactions.forEach((id, it) -> lines.add("transaction " + id + " " + it.state() + " " + it.producerId() + " " + it.producerEpoch()));
        return transactions;
    }

    /** Returns the compacted topics. */
    private Set<String> dumpConfigs(Set<String> lines, Set<String> topics) throws Exception {
        List<ConfigResource> resources = new ArrayList<>();
        topics.forEach(name -> resources.add(new ConfigResource(ConfigResource.Type.TOPIC, name)));
        List.of("", "1").forEach(name -> resources.add(new ConfigResource(ConfigResource.Type.BROKER, name)));
        Set<String> compacted = new HashSet<>();
        admin.describeConfigs(resources).all().get().forEach((resource, config) -> {
            for (ConfigEntry entry : config.entries()) {
                // Kafka 4 and Seedlog store the min ISR by themselves.
                if (entry.source().name().startsWith("DYNAMIC") && !entry.name().equals("min.insync.replicas")) {
                    lines.add("config " + resource + " " + entry.name() + "=" + entry.value() + " " + entry.source());
                }
                if (entry.name().equals("cleanup.policy") && entry.value().contains("compact")) {
                    compacted.add(resource.name());
                }
            }
        });
        return compacted;
    }

    private void dumpRecords(Set<String> lines, List<TopicPartition> partitions, Set<String> compacted) throws Exception {
        for (OffsetSpec spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest())) {
            admin.listOffsets(partitions.stream().collect(Collectors.toMap(it -> it, it -> spec))).all().get()
                .forEach((partition, found) -> lines.add(spec.getClass().getSimpleName() + " " + partition + " " + found.offset()));
        }
        admin.describeProducers(partitions).all().get().forEach((partition, state) -> state.activeProducers().forEach(it ->
            lines.add("producer " + partition + " " + it.producerId() + " " + it.producerEpoch() + " " + it.lastSequence() + " "
                + it.currentTransactionStartOffset())));

        // The cleaners go on running, so only the latest committed value of each key is certain.
        for (String isolation : List.of("read_committed", "read_uncommitted")) {
            Map<String, String> records = new HashMap<>();
            for (ConsumerRecord<String, String> it : read(partitions, isolation)) {
                boolean isCompacted = compacted.contains(it.topic());
                String key = isolation + " " + it.topic() + "-" + it.partition() + " " + (isCompacted ? it.key() : it.offset());
                if (it.value() == null || isCompacted && isolation.equals("read_uncommitted")) {
                    records.remove(key);
                } else {
                    records.put(key, it.offset() + " " + it.leaderEpoch() + " " + it.timestamp() + " " + it.key() + " " + it.value().hashCode());
                }
            }
            records.forEach((key, value) -> lines.add(key + " " + value));
        }
    }

    private static void require(boolean holds, String guarantee) {
        if (!holds) {
            throw new AssertionError("not so: " + guarantee);
        }
    }
}
