package seedlog.junit;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The client of the HTTP API of {@code seedlog dev --faults}. */
final class FaultApi {
    private static final Duration TIMEOUT = Duration.ofSeconds(30);
    private static final HttpClient CLIENT =
        HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();

    private final String url;
    private volatile long lastForgottenId;

    FaultApi(String url) {
        this.url = url;
    }

    Json call(String method, String path, String body) {
        HttpRequest request =
            HttpRequest.newBuilder(URI.create(url + path)).timeout(TIMEOUT).method(method, HttpRequest.BodyPublishers.ofString(body)).build();
        try {
            HttpResponse<String> response = CLIENT.send(request, HttpResponse.BodyHandlers.ofString());
            if (response.statusCode() >= 400) {
                throw new SeedlogException("the fault API rejected the request: " + response.body().strip());
            }
            return Json.parse(response.body());
        } catch (IOException | InterruptedException error) {
            throw new SeedlogException("cannot reach the fault API", error);
        }
    }

    /** Returns the faults since the last {@link #reset}. */
    Stream<Json> recent() {
        return call("GET", "/faults", "").items().stream().filter(fault -> fault.number("id") > lastForgottenId);
    }

    /** Heals all faults, and leaves them out of later reports. Returns whether there was a new one. */
    boolean reset() {
        long previous = lastForgottenId;
        lastForgottenId = call("DELETE", "/faults", "").items().stream().mapToLong(fault -> fault.number("id")).max().orElse(previous);
        return lastForgottenId != previous;
    }

    String report() {
        try {
            return recent().map(fault -> describe(fault) + "\n").collect(Collectors.joining());
        } catch (SeedlogException error) {
            return "cannot list the faults: " + error.getMessage() + "\n";
        }
    }

    static String describe(Json fault) {
        String options = Stream.of("broker", "api", "client_id", "topic", "error_code", "nth", "times", "duration_ms")
            .filter(name -> fault.text(name) != null)
            .map(name -> " " + name + "=" + fault.text(name))
            .filter(option -> !option.equals(" nth=1"))
            .collect(Collectors.joining());
        long hits = fault.number("hits");
        String fired = hits == 0 ? "never fired" : hits == 1 ? "fired once" : "fired " + hits + " times";
        String state = fault.is("ended") ? "ended" : fault.is("active") ? "active" : "waiting";
        return fault.text("action") + options + ": " + fired + ", " + state;
    }

    static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char each : text.toCharArray()) {
            quoted.append(each < ' ' || each == '"' || each == '\\' ? String.format("\\u%04x", (int) each) : String.valueOf(each));
        }
        return quoted.append('"').toString();
    }
}
