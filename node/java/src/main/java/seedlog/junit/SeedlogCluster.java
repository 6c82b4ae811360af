package seedlog.junit;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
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
 * <p>An instance field gives each test new brokers. The tests of a class share those of a static field. A failed test prints their log.
 */
public final class SeedlogCluster implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AutoCloseable {
    private final List<String> overrides = new ArrayList<>();
    private int brokers = 1;
    private boolean schemaRegistry;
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

    /** Sets one of Kafka's broker settings. */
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

    /** Returns the value for a client's {@code schema.registry.url}: one URL per broker, comma-separated. */
    public String schemaRegistryUrl() {
        return process().schemaRegistryUrl();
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

    /** Closes the connection instead of handling a request. */
    public Fault dropRequest(Target target) {
        return inject("drop-request", target);
    }

    /** Handles a request, and closes the connection instead of sending the response. */
    public Fault dropResponse(Target target) {
        return inject("drop-response", target);
    }

    /** Fails a Produce request with INVALID_RECORD, which clients do not retry. */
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
    public void beforeEach(ExtensionContext context) {
        startIn(context);
    }

    @Override
    public synchronized void afterEach(ExtensionContext context) {
        if (process != null && context.getExecutionException().isPresent()) {
            System.err.print("The log of seedlog at " + process.bootstrapServers() + ":\n" + process.log());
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
        if (--owners == 0) {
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
        return new Fault(api, FaultApi.field(api.call("POST", "/faults", target.toJson(action)), "id"));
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
