package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.testkit.engine.EngineTestKit;
import seedlog.junit.Fault;
import seedlog.junit.SeedlogCluster;
import seedlog.junit.Target;

/** The life cycle, the faults and the errors of the extension. */
class ExtensionTest {
    static class PassesAndFails {
        static final List<String> SHARED = new ArrayList<>();

        @RegisterExtension
        static SeedlogCluster shared = new SeedlogCluster();

        @RegisterExtension
        SeedlogCluster own = new SeedlogCluster();

        @Test
        void passes() {
            SHARED.add(shared.bootstrapServers());
            own.createTopic("orders", 1);
        }

        @Test
        void fails() {
            passes();
            throw new AssertionError("on purpose");
        }
    }

    abstract static class Base {
        @RegisterExtension
        static SeedlogCluster shared = new SeedlogCluster();
        static final CountDownLatch BOTH_STARTED = new CountDownLatch(2);
        static final CountDownLatch FIRST_ENDED = new CountDownLatch(1);
    }

    static class First extends Base {
        @Test
        void createsATopic() throws InterruptedException {
            shared.createTopic("orders", 1);
            BOTH_STARTED.countDown();
            assertThat(BOTH_STARTED.await(60, SECONDS)).isTrue();
        }
    }

    static class Second extends Base {
        @Test
        void outlivesTheFirst() throws InterruptedException {
            BOTH_STARTED.countDown();
            assertThat(FIRST_ENDED.await(60, SECONDS)).isTrue();
            assertThat(shared.run("topic", "list")).isEqualTo("orders\n");
        }
    }

    static class LeavesFaults {
        @RegisterExtension
        static SeedlogCluster cluster = new SeedlogCluster().brokers(3).shared();

        @Test
        void fails() {
            cluster.createTopic("orders", 1);
            cluster.dropRequest(Target.any().topic("orders")).heal();
            cluster.kill(Target.broker(2));
            cluster.waitUntilHealed(Duration.ZERO);
        }
    }

    static class FindsThemHealed {
        @RegisterExtension
        static SeedlogCluster cluster = LeavesFaults.cluster;

        @Test
        void fails() {
            cluster.run("cluster", "status", "--check");
            assertThat(cluster.read("orders")).isEmpty();
            cluster.dropResponse(Target.api("EndTxn").nth(3));
            throw new AssertionError("on purpose");
        }
    }

    static class Hangs {
        public static void main(String[] arguments) throws InterruptedException {
            System.out.println(new SeedlogCluster().brokers(3).pause(Target.broker(1)).active());
            Thread.sleep(600_000);
        }
    }

    private static String standardErrorOf(Class<?> testClass, int succeeded) {
        PrintStream original = System.err;
        var printed = new ByteArrayOutputStream();
        System.setErr(new PrintStream(printed, true, UTF_8));
        try {
            var events = EngineTestKit.engine("junit-jupiter").selectors(selectClass(testClass)).execute().testEvents();
            events.assertStatistics(tests -> tests.succeeded(succeeded).failed(1));
        } finally {
            System.setErr(original);
        }
        return printed.toString(UTF_8);
    }

    @Test
    void onlyAFailurePrintsTheLogAndEveryClusterStops() {
        assertThat(standardErrorOf(PassesAndFails.class, 1).lines().filter(line -> line.contains("ready: clients can connect"))).hasSize(2);
        assertThat(PassesAndFails.SHARED).hasSize(2).containsOnly(PassesAndFails.SHARED.get(0));
        assertThat(ProcessHandle.current().children()).isEmpty();
    }

    @Test
    void parallelClassesShareTheClusterOfTheirBaseClass() {
        var summary = new SummaryGeneratingListener();
        var firstEnded = new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                if (test.getDisplayName().endsWith("First")) {
                    Base.FIRST_ENDED.countDown();
                }
            }
        };
        var request = LauncherDiscoveryRequestBuilder.request()
            .selectors(selectClass(First.class), selectClass(Second.class))
            .configurationParameter("junit.jupiter.execution.parallel.enabled", "true")
            .configurationParameter("junit.jupiter.execution.parallel.mode.classes.default", "concurrent")
            .configurationParameter("junit.jupiter.execution.parallel.config.strategy", "fixed")
            .configurationParameter("junit.jupiter.execution.parallel.config.fixed.parallelism", "4");
        LauncherFactory.create().execute(request.build(), summary, firstEnded);
        assertThat(summary.getSummary().getTestsSucceededCount()).isEqualTo(2);
        assertThat(ProcessHandle.current().children()).isEmpty();
    }

    @Test
    void brokersStopWhenTheJvmIsKilled(@TempDir Path temporary) throws Exception {
        String java = ProcessHandle.current().info().command().orElseThrow();
        var command = List.of(java, "-Djava.io.tmpdir=" + temporary, "-cp", System.getProperty("java.class.path"), Hangs.class.getName());
        Process jvm = new ProcessBuilder(command).start();
        ProcessHandle brokers;
        try {
            assertThat(jvm.inputReader().readLine()).isEqualTo("true");
            brokers = jvm.children().findFirst().orElseThrow();
        } finally {
            jvm.destroyForcibly().waitFor();
        }
        // A zombie has no command, and an init process may never reap it.
        await().atMost(Duration.ofSeconds(60)).until(() -> brokers.info().command().isEmpty());
    }

    @Test
    void everyFaultHitsOnlyItsTarget() throws Exception {
        String clientId = "odd\\,\"hits\":7";
        try (var cluster = new SeedlogCluster(); var producer = new KafkaProducer<>(
                Map.<String, Object>of("bootstrap.servers", cluster.bootstrapServers(), "client.id", clientId),
                new StringSerializer(), new StringSerializer())) {
            List<Function<Target, Fault>> actions = List.of(cluster::dropRequest, cluster::dropResponse, cluster::holdRequest,
                cluster::holdResponse, cluster::kill, cluster::pause, cluster::partition, cluster::holdReplication);
            Fault other = cluster.dropRequest(Target.any().clientId("other"));
            for (var action : actions) {
                Fault fault = action.apply(Target.api("Produce").clientId(clientId).times(1).duration(Duration.ofMillis(100)));
                assertThat(fault.hits()).isZero();
                assertThat(fault.broker()).isEmpty();
                producer.send(new ProducerRecord<>("orders", "tea")).get();
                assertThat(fault.hits()).isOne();
                assertThat(fault.broker()).hasValue(1);
                await().until(fault::ended);
            }
            assertThat(other.hits()).isZero();
            cluster.healAll();
            assertThat(other.ended()).isTrue();
        }
    }

    @Test
    void aSchemaRegistryStartsOnRequest(@TempDir Path directory) throws Exception {
        try (var cluster = new SeedlogCluster().brokers(3).schemaRegistry()) {
            assertThat(URI.create(cluster.schemaRegistryUrl())).hasHost("127.0.0.1").hasPath("");
            assertThat(cluster.schemaRegistryUrls()).hasSize(3);
            cluster.run("schema", "register", "names", Files.writeString(directory.resolve("name.avsc"), "\"string\"").toString());
            assertThat(cluster.run("schema", "list", "--schema-registry=" + cluster.schemaRegistryUrl())).isEqualTo("names\n");
        }
    }

    @Test
    void aSharedClusterHealsAndReportsTheFaultsOfEachTest() {
        try {
            assertThat(standardErrorOf(LeavesFaults.class, 0))
                .contains("drop-request topic=orders: never fired, ended\nkill broker=2: fired once, active\n");
            assertThat(standardErrorOf(FindsThemHealed.class, 0)).contains(":\ndrop-response api=EndTxn nth=3: never fired, waiting\n");
        } finally {
            LeavesFaults.cluster.close();
        }
    }

    @Test
    void readsAndAwaitsOnlyCommittedRecords() throws Exception {
        String text = "\"},\\\n\t\0\u2028\ud83c\udf75";
        try (var cluster = new SeedlogCluster(); var producer = new KafkaProducer<>(
                Map.<String, Object>of("bootstrap.servers", cluster.bootstrapServers(), "transactional.id", "shop"),
                new StringSerializer(), new StringSerializer())) {
            cluster.run("topic", "create", "orders", "refunds");
            cluster.rejectProduce(Target.any().topic("refunds").errorCode("TOPIC_AUTHORIZATION_FAILED"));
            var order = new ProducerRecord<String, String>("orders", text);
            order.headers().add("null", new byte[] {-1});
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(order);
            producer.commitTransaction();
            Runnable check = () -> cluster.waitUntilConsumed("billing", "orders", Duration.ZERO);
            cluster.run("group", "reset-offsets", "billing", "--topic=refunds", "--to-earliest", "--execute");
            assertThatThrownBy(check::run).hasMessageContaining("orders-0 has lag");
            cluster.run("group", "reset-offsets", "billing", "--topic=orders", "--to-offset=1", "--execute");
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "aborted")).get();
            assertThatThrownBy(check::run).hasMessageContaining("at offset 1 of 3");
            assertThatThrownBy(producer.send(new ProducerRecord<>("refunds", "tea"))::get).hasCauseInstanceOf(TopicAuthorizationException.class);
            producer.abortTransaction();
            cluster.waitUntilConsumed("billing", "orders");
            assertThat(cluster.read("orders")).singleElement().satisfies(record -> {
                assertThat(record.key()).isNull();
                assertThat(record.valueText()).isEqualTo(text);
                assertThat(record.headers().get(0).key()).isEqualTo("null");
                assertThat(record.headers().get(0).value()).containsExactly(-1);
            });
        }
    }

    @Test
    void onlyAMisspeltSettingIsAnError() {
        assertThatThrownBy(new SeedlogCluster().setting("num.partitons", 3)::bootstrapServers)
            .hasMessage("unknown setting num.partitons; did you mean num.partitions?");
        try (var cluster = new SeedlogCluster().setting("num.io.threads", 2).setting("log.message.format.version", "3.0")) {
            cluster.waitUntilHealed();
        }
    }

    @Test
    void errorsNameTheirCause() {
        try (var cluster = new SeedlogCluster()) {
            cluster.createTopic("orders", 1);
            assertThatThrownBy(() -> cluster.kill(Target.broker(2))).hasMessageContaining("unknown broker 2");
            assertThatThrownBy(() -> cluster.leader("orders", 1)).hasMessageContaining("orders-1 does not exist");
            assertThatThrownBy(() -> cluster.createTopic("orders", 1)).hasMessageContaining("--if-not-exists");
            assertThatThrownBy(cluster::schemaRegistryUrl).hasMessageContaining("registry is off");
            assertThatThrownBy(() -> cluster.brokers(3)).hasMessageContaining("already started");
        }
        assertThatThrownBy(new SeedlogCluster().setting("num.partitions", "many")::bootstrapServers).hasMessageContaining("num.partitions");
    }
}
