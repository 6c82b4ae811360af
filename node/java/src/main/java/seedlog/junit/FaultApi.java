package seedlog.junit;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The client of the HTTP API of {@code seedlog dev --faults}. Its documents are flat, so the jar needs no JSON library. */
final class FaultApi {
    private static final Duration TIMEOUT = Duration.ofSeconds(30);
    private static final HttpClient CLIENT =
        HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();

    private final String url;

    FaultApi(String url) {
        this.url = url;
    }

    String call(String method, String path, String body) {
        HttpRequest request =
            HttpRequest.newBuilder(URI.create(url + path)).timeout(TIMEOUT).method(method, HttpRequest.BodyPublishers.ofString(body)).build();
        try {
            HttpResponse<String> response = CLIENT.send(request, HttpResponse.BodyHandlers.ofString());
            if (response.statusCode() >= 400) {
                throw new SeedlogException("the fault API rejected the request: " + response.body().strip());
            }
            return response.body();
        } catch (IOException | InterruptedException error) {
            throw new SeedlogException("cannot reach the fault API", error);
        }
    }

    /** Returns a number, a boolean or null as text. No string matches, since the quotes in a string are escaped. */
    static String field(String document, String name) {
        Matcher value = Pattern.compile("[{,]\"" + name + "\":(\\w+)").matcher(document);
        if (!value.find()) {
            throw new SeedlogException("the response has no field " + name + ": " + document);
        }
        return value.group(1);
    }

    static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char each : text.toCharArray()) {
            quoted.append(each < ' ' || each == '"' || each == '\\' ? String.format("\\u%04x", (int) each) : String.valueOf(each));
        }
        return quoted.append('"').toString();
    }
}
