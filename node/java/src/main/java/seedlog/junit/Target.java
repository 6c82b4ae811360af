package seedlog.junit;

import java.time.Duration;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;

/** Selects the broker and the requests that a fault hits, and its length. Immutable. */
public final class Target {
    private final Map<String, String> fields;

    private Target(Map<String, String> fields) {
        this.fields = fields;
    }

    /** Matches every request of a client. */
    public static Target any() {
        return new Target(Map.of());
    }

    /** Matches only this API, by its name in Kafka's protocol guide. */
    public static Target api(String name) {
        return any().with("api", FaultApi.quote(name));
    }

    /** Matches only this broker. */
    public static Target broker(int id) {
        return any().onBroker(id);
    }

    /** Also requires this broker. */
    public Target onBroker(int id) {
        return with("broker", id);
    }

    /** Also requires this {@code client.id}. */
    public Target clientId(String id) {
        return with("client_id", FaultApi.quote(id));
    }

    /** Also requires a Produce, OffsetCommit or TxnOffsetCommit request that has this topic. */
    public Target topic(String name) {
        return with("topic", FaultApi.quote(name));
    }

    /** Sets the error of {@link SeedlogCluster#rejectProduce}, such as {@code NOT_ENOUGH_REPLICAS}. */
    public Target errorCode(String name) {
        return with("error_code", FaultApi.quote(name));
    }

    /** Starts at the nth match from now; the default is 1. */
    public Target nth(int nth) {
        return with("nth", nth);
    }

    /** Sets the number of hits; by default a drop hits one request, and a hold all. */
    public Target times(int times) {
        return with("times", times);
    }

    /** Ends the fault this long after its first hit; by default it lasts until it is healed. */
    public Target duration(Duration duration) {
        return with("duration_ms", duration.toMillis());
    }

    String toJson(String action) {
        return with("action", FaultApi.quote(action)).fields.entrySet().stream()
            .map(field -> FaultApi.quote(field.getKey()) + ":" + field.getValue())
            .collect(Collectors.joining(",", "{", "}"));
    }

    private Target with(String name, Object json) {
        Map<String, String> copy = new TreeMap<>(fields);
        copy.put(name, json.toString());
        return new Target(copy);
    }
}
