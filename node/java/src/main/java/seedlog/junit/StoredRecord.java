package seedlog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Base64;
import java.util.List;

/** A record of a topic. Its timestamp is in milliseconds since the Unix epoch; its key and value may be null. */
public record StoredRecord(int partition, long offset, long timestamp, byte[] key, byte[] value, List<Header> headers) {
    /** A header, whose value may be null. */
    public record Header(String key, byte[] value) {}

    /** Returns the key as UTF-8, or null. */
    public String keyText() {
        return text(key);
    }

    /** Returns the value as UTF-8, or null. */
    public String valueText() {
        return text(value);
    }

    @Override
    public String toString() {
        return partition + "@" + offset + " " + keyText() + "=" + valueText();
    }

    static StoredRecord parse(String line) {
        Json json = Json.parse(line);
        List<Header> headers =
            json.get("headers").items().stream().map(each -> new Header(text(bytes(each, "key")), bytes(each, "value"))).toList();
        return new StoredRecord(
            (int) json.number("partition"), json.number("offset"), json.number("timestamp"), bytes(json, "key"), bytes(json, "value"), headers);
    }

    private static byte[] bytes(Json json, String name) {
        String base64 = json.get(name).text("base64");
        if (base64 != null) {
            return Base64.getDecoder().decode(base64);
        }
        return json.text(name) == null ? null : json.text(name).getBytes(UTF_8);
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, UTF_8);
    }
}
