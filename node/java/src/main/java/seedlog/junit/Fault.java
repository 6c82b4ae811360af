package seedlog.junit;

import java.util.OptionalInt;

/** An injected fault. Its methods show the current state, and closing it heals it. */
public final class Fault implements AutoCloseable {
    private final FaultApi api;
    private final String path;

    Fault(FaultApi api, String id) {
        this.api = api;
        this.path = "/faults/" + id;
    }

    /** Ends the fault. A killed broker restarts; this does not wait for it. */
    public void heal() {
        api.call("DELETE", path, "");
    }

    @Override
    public void close() {
        heal();
    }

    /** Returns the number of times that it has fired. */
    public long hits() {
        return Long.parseLong(field("hits"));
    }

    /** Returns the first broker that it hit, or before that the broker that it is limited to. */
    public OptionalInt broker() {
        String broker = field("broker");
        return broker == null ? OptionalInt.empty() : OptionalInt.of(Integer.parseInt(broker));
    }

    /** Returns whether it has fired and has not ended. */
    public boolean active() {
        return Boolean.parseBoolean(field("active"));
    }

    /** Returns whether it was healed, has expired or has used all its hits. */
    public boolean ended() {
        return Boolean.parseBoolean(field("ended"));
    }

    private String field(String name) {
        return api.call("GET", path, "").text(name);
    }
}
