package seedlog.junit;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Real brokers with ids from 1, on free loopback ports and in a temporary directory. They stop when the JVM ends.
 *
 * <pre>{@code @RegisterExtension SeedlogCluster cluster = new SeedlogCluster().brokers(3);}</pre>
 *
 * <p>An instance field gives each test new brokers. The tests of a class share those of a static field. A failed test prints their log
 * and faults.
 */
public final class SeedlogCluster implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AutoCloseable {
    private static final Duration WAIT_TIMEOUT = Duration.ofSeconds(60);

    private final Set<String> runningTests = new HashSet<>();
    private final List<String> overrides = new ArrayList<>();
    private int brokers = 1;
    private boolean schemaRegistry;
    private boolean shared;
    private DevProcess process;
    private int owners;
    private boolean closed;

    /** Describes one broker with the settings of {@code seedlog dev}. It starts before the test, or at its first use. */
    public SeedlogCluster() {}

    /** Sets the number of brokers. With three or more, topics default to three replicas and {@code min.insync.replicas=2}. */
    public synchronized SeedlogCluster brokers(int count) {
        requireNotStarted();
        brokers = count;
        return this;
    }

    /** Sets one of Kafka's broker settings. A misspelt name fails the start. */
    public synchronized SeedlogCluster setting(String name, Object value) {
        requireNotStarted();
        overrides.add("--override=" + name + "=" + value);
        return this;
    }

    /** Serves a schema registry at {@link #schemaRegistryUrl}. */
    public synchronized SeedlogCluster schemaRegistry() {
        requireNotStarted();
        schemaRegistry = true;
        return this;
    }

    /** Keeps the brokers of a static field until the JVM ends, for every class that registers it, and heals faults between tests. */
    public synchronized SeedlogCluster shared() {
        requireNotStarted();
        shared = true;
        return this;
    }

    /** Returns the URL of the schema registry on broker 1. */
    public String schemaRegistryUrl() {
        return schemaRegistryUrls().get(0);
    }

    /** Returns one URL per broker. Join them with commas for a {@code schema.registry.url} that survives the loss of a broker. */
    public List<String> schemaRegistryUrls() {
        return List.of(process().schemaRegistryUrl().split(","));
    }

    /** Returns the value for a client's {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return process().bootstrapServers();
    }

    /** Returns the last 500 lines of the brokers' log. */
    public String log() {
        return process().log();
    }

    /** Runs a {@code seedlog} command against this cluster, for at most 120 s, and returns its standard output. */
    public String run(String... arguments) {
        return process().run(List.of(arguments));
    }

    /** Creates a topic with the default replication factor. */
    public void createTopic(String name, int partitions) {
        run("topic", "create", "--topic=" + name, "--partitions=" + partitions);
    }

    /** Returns the id of a partition's leader, or throws if it has none. */
    public int leader(String topic, int partition) {
        Matcher leader = Pattern.compile("\tPartition: " + partition + "\tLeader: (\\d+)").matcher(run("topic", "describe", "--topic=" + topic));
        if (!leader.find()) {
            throw new SeedlogException(topic + "-" + partition + " does not exist or has no leader");
        }
        return Integer.parseInt(leader.group(1));
    }

    /** Returns the records that a {@code read_committed} consumer gets now, by partition and offset. */
    public List<StoredRecord> read(String topic) {
        return new Queries(process()).read(topic);
    }

    /** Like {@link #waitUntilHealed(Duration)}, for 60 s. */
    public void waitUntilHealed() {
        waitUntilHealed(WAIT_TIMEOUT);
    }

    /** Waits until every broker is ready and every ISR is full. Ends no fault. */
    public void waitUntilHealed(Duration timeout) {
        new Queries(process()).waitUntilHealed(timeout);
    }

    /** Like {@link #waitUntilConsumed(String, String, Duration)}, for 60 s. */
    public void waitUntilConsumed(String group, String topic) {
        waitUntilConsumed(group, topic, WAIT_TIMEOUT);
    }

    /** Waits until a group has committed every record of a topic. */
    public void waitUntilConsumed(String group, String topic, Duration timeout) {
        new Queries(process()).waitUntilConsumed(group, topic, timeout);
    }

    /** Closes the connection instead of handling a request. */
    public Fault dropRequest(Target target) {
        return inject("drop-request", target);
    }

    /** Handles a request, and closes the connection instead of sending the response. */
    public Fault dropResponse(Target target) {
        return inject("drop-response", target);
    }

    /** Fails a Produce request with {@link Target#errorCode}; by default INVALID_RECORD, which clients do not retry. */
    public Fault rejectProduce(Target target) {
        return inject("reject-produce", target);
    }

    /** Delays requests until the fault ends. */
    public Fault holdRequest(Target target) {
        return inject("hold-request", target);
    }

    /** Delays responses until the fault ends. */
    public Fault holdResponse(Target target) {
        return inject("hold-response", target);
    }

    /** Stops a broker without a flush. It restarts on the same ports when the fault ends. */
    public Fault kill(Target target) {
        return inject("kill", target);
    }

    /** Freezes a broker. */
    public Fault pause(Target target) {
        return inject("pause", target);
    }

    /** Stalls the traffic between a broker and the other nodes. Clients still reach it. */
    public Fault partition(Target target) {
        return inject("partition", target);
    }

    /** Keeps the other brokers from replicating from a broker, which keeps its leaderships. */
    public Fault holdReplication(Target target) {
        return inject("hold-replication", target);
    }

    /** Ends every fault. */
    public void healAll() {
        process().faults().call("DELETE", "/faults", "");
    }

    /** Stops the brokers and deletes their data. Throws if they had already exited. */
    @Override
    public synchronized void close() {
        closed = true;
        stop();
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        startIn(context);
    }

    @Override
    public synchronized void beforeEach(ExtensionContext context) {
        runningTests.add(context.getUniqueId());
        startIn(context);
    }

    @Override
    public synchronized void afterEach(ExtensionContext context) {
        if (process != null && context.getExecutionException().isPresent()) {
            System.err.print("The log of seedlog at " + process.bootstrapServers() + ":\n" + process.log());
            String faults = process.faults().report();
            if (!faults.isEmpty()) {
                System.err.print("The faults of seedlog at " + process.bootstrapServers() + ":\n" + faults);
            }
        }
        runningTests.remove(context.getUniqueId());
        // A test that runs in parallel may still need its faults.
        if (shared && process != null && runningTests.isEmpty() && process.faults().reset()) {
            waitUntilHealed();
        }
    }

    /** JUnit closes a context's store after all its callbacks, so other extensions, such as Spring's, can shut down first. */
    private synchronized void startIn(ExtensionContext context) {
        owners++;
        context.getStore(ExtensionContext.Namespace.create(SeedlogCluster.class)).put(new Object(), new Owner(this));
        process();
    }

    /** A static field of a base class serves several test classes, at once or in turn. The next use starts new brokers. */
    private synchronized void release() {
        if (--owners == 0 && !shared) {
            stop();
        }
    }

    private void stop() {
        DevProcess stopping = process;
        process = null;
        if (stopping != null) {
            stopping.close();
        }
    }

    private synchronized DevProcess process() {
        if (closed) {
            throw new IllegalStateException("the cluster is closed");
        }
        if (process == null) {
            List<String> options = new ArrayList<>(overrides);
            options.add("--brokers=" + brokers);
            try {
                process = new DevProcess(options, schemaRegistry);
            } catch (IOException error) {
                throw new SeedlogException("cannot start seedlog dev", error);
            }
        }
        return process;
    }

    private Fault inject(String action, Target target) {
        FaultApi api = process().faults();
        return new Fault(api, api.call("POST", "/faults", target.toJson(action)).text("id"));
    }

    private void requireNotStarted() {
        if (process != null) {
            throw new IllegalStateException("the cluster has already started");
        }
    }

    /** JUnit before 5.13 closes only a CloseableResource. */
    @SuppressWarnings("deprecation")
    private record Owner(SeedlogCluster cluster) implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        @Override
        public void close() {
            cluster.release();
        }
    }
}
