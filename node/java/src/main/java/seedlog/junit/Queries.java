package seedlog.junit;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Reads and awaits the state of a cluster through the {@code seedlog} commands. */
record Queries(DevProcess process) {
    private static final int POLL_MILLISECONDS = 100;
    private static final Set<String> BROKER_ACTIONS = Set.of("kill", "pause", "partition", "hold-replication");

    List<StoredRecord> read(String topic) {
        return consume(topic, "--from-beginning").lines()
            .map(StoredRecord::parse)
            .sorted(Comparator.comparingInt(StoredRecord::partition).thenComparingLong(StoredRecord::offset))
            .toList();
    }

    void waitUntilHealed(Duration timeout) {
        await("the brokers did not heal", timeout, this::healthProblems);
    }

    void waitUntilConsumed(String group, String topic, Duration timeout) {
        await("group " + group + " did not consume " + topic, timeout, () -> lags(group, topic));
    }

    /** The metadata shows a failure only after a timeout, so this checks the faults, and asks each broker itself. */
    private List<String> healthProblems() {
        List<String> active = process.faults().recent()
            .filter(fault -> fault.is("active") && BROKER_ACTIONS.contains(fault.text("action")))
            .map(FaultApi::describe)
            .toList();
        if (!active.isEmpty()) {
            return active;
        }
        return Stream.of(process.bootstrapServers().split(","))
            .flatMap(server -> Json.parse(process.runAt(server, List.of("cluster", "status", "--json"))).get("problems").items().stream())
            .map(Json::text)
            .distinct()
            .toList();
    }

    private List<String> lags(String group, String topic) {
        Json described = list("group", "describe", "--group=" + group, "--json").get(0);
        String field = "share".equals(described.text("type")) ? "start_offset" : "committed_offset";
        Map<Long, Long> committed = new HashMap<>();
        for (Json each : described.get("offsets").items()) {
            if (topic.equals(each.text("topic")) && each.text(field) != null) {
                committed.put(each.number("partition"), each.number(field));
            }
        }
        List<String> lags = new ArrayList<>();
        // The group lists only the partitions that it owns or has committed.
        for (Json each : list("topic", "describe", "--topic=" + topic, "--offsets", "--json").get(0).get("partitions").items()) {
            long partition = each.number("partition");
            if (each.text("start_offset") == null || each.text("end_offset") == null) {
                lags.add(topic + "-" + partition + " is unavailable");
                continue;
            }
            long offset = Math.max(each.number("start_offset"), committed.getOrDefault(partition, 0L));
            long end = each.number("end_offset");
            if (offset < end && hasRecords(topic, partition, offset)) {
                lags.add(topic + "-" + partition + " has lag " + (end - offset) + " (at offset " + offset + " of " + end + ")");
            }
        }
        return lags;
    }

    /** Transaction markers and aborted records count as lag, but a consumer need not commit past them. */
    private boolean hasRecords(String topic, long partition, long offset) {
        return list("transaction", "open", "--topic=" + topic, "--json").stream().anyMatch(each -> each.number("partition") == partition)
            || !consume(topic, "--partition=" + partition, "--offset=" + offset, "--max-messages=1").isEmpty();
    }

    private String consume(String topic, String... options) {
        Stream<String> command = Stream.of("consume", "--topic=" + topic, "--isolation-level=read_committed", "--exit-at-end", "--json");
        return process.run(Stream.concat(command, Stream.of(options)).toList());
    }

    private List<Json> list(String... arguments) {
        return Json.parse(process.run(List.of(arguments))).items();
    }

    private static void await(String failure, Duration timeout, Supplier<List<String>> check) {
        long start = System.nanoTime();
        while (true) {
            String problems;
            try {
                problems = String.join("; ", check.get());
            } catch (SeedlogException error) {
                // A broker may be restarting, or the group may not exist yet.
                problems = error.getMessage();
            }
            if (problems.isEmpty()) {
                return;
            }
            if (Duration.ofNanos(System.nanoTime() - start).compareTo(timeout) >= 0) {
                throw new SeedlogException(failure + " within " + timeout.toMillis() + " ms: " + problems);
            }
            try {
                Thread.sleep(POLL_MILLISECONDS);
            } catch (InterruptedException error) {
                throw new SeedlogException(failure + ": " + problems, error);
            }
        }
    }
}
