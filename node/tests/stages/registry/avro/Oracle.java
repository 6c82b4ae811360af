import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.*;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Compares a registry with Java Avro on generated pairs of schemas. */
public class Oracle {
    static final int PAIRS = 5_000;
    static final Random RANDOM = new Random(1);
    static final ObjectMapper JSON = new ObjectMapper();
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    /** The full names that the current pair defines. */
    static final List<String> NAMES = new ArrayList<>();

    record Pair(String reader, String writer) {}

    public static void main(String[] args) throws Exception {
        String prefix = "avro-oracle-" + UUID.randomUUID() + "-";
        Map<String, Integer> counts = new TreeMap<>();
        int checked = 0;
        int disagreements = 0;
        for (Pair pair : pairs()) {
            verdict(pair).forEach(rule -> counts.merge(rule, 1, Integer::sum));
            try {
                check(args[0], prefix + checked++, pair);
            } catch (AssertionError | AvroRuntimeException error) {
                System.out.printf("%s%n  reader: %s%n  writer: %s%n", error.getMessage(), pair.reader, pair.writer);
                if (++disagreements == 20) break;
            }
        }
        System.out.printf("%d pairs, %d disagreements; Java's verdicts: %s%n", checked, disagreements, counts);
        System.exit(disagreements == 0 ? 0 : 1);
    }

    static void check(String url, String subject, Pair pair) throws Exception {
        String versions = "/subjects/" + subject + "/versions";
        request(url + versions, pair.writer);
        String stored = request(url + versions + "/latest", null).path("schema").asText();
        // Schema.equals ignores docs, aliases and enum defaults.
        if (!parse(stored).toString().equals(parse(pair.writer).toString())) {
            throw new AssertionError("the registry stored a different schema: " + stored);
        }
        JsonNode response = request(url + "/compatibility" + versions + "/latest", pair.reader);
        if (!response.path("is_compatible").equals(tree(verdict(pair).contains("COMPATIBLE")))) {
            throw new AssertionError("Java: " + verdict(pair) + ", registry: " + response);
        }
    }

    static JsonNode request(String url, String schema) throws IOException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(url)).timeout(Duration.ofSeconds(60));
        if (schema != null) {
            request.header("Content-Type", "application/vnd.schemaregistry.v1+json");
            request.POST(HttpRequest.BodyPublishers.ofString(object().put("schema", schema).toString()));
        }
        var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        if (response.statusCode() != 200) throw new AssertionError(response + ": " + response.body());
        return JSON.readTree(response.body());
    }

    static Set<String> verdict(Pair pair) {
        Schema reader = parse(pair.reader);
        Schema writer = parse(pair.writer);
        Set<String> rules = new TreeSet<>();
        try {
            var result = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult();
            result.getIncompatibilities().forEach(found -> rules.add(found.getType().name()));
        } catch (AvroRuntimeException error) {
            // Confluent treats the exception as an incompatibility.
            rules.add("AMBIGUOUS_ALIAS");
        }
        return rules.isEmpty() ? Set.of("COMPATIBLE") : rules;
    }

    /** Returns distinct pairs of different schemas, of which half are compatible. */
    static Set<Pair> pairs() {
        Set<Pair> pairs = new LinkedHashSet<>();
        while (pairs.size() < PAIRS) {
            NAMES.clear();
            JsonNode first = chance(70) ? named("record", 3, "") : type(3, "");
            if (!isValid(first)) continue;
            JsonNode second = mutate(first.deepCopy());
            if (!isValid(second) || first.equals(second)) continue;
            String a = first.toString();
            String b = second.toString();
            Pair pair = chance(30) ? new Pair(a, b) : new Pair(b, a);
            if (verdict(pair).contains("COMPATIBLE") == (pairs.size() % 2 == 0)) pairs.add(pair);
        }
        return pairs;
    }

    static boolean isValid(JsonNode schema) {
        try {
            // Java prints a few schemas in a form that it cannot parse.
            parse(parse(schema.toString()).toString());
            return true;
        } catch (RuntimeException error) {
            return false;
        }
    }

    static JsonNode type(int depth, String namespace) {
        return switch (RANDOM.nextInt(depth > 0 ? 13 : 7)) {
            case 0, 1 -> tree(primitive());
            case 2 -> decorate(object().put("type", primitive()));
            case 3 -> chance(50)
                ? decimal(object().put("type", "bytes"))
                : object().put("type", pick("int", "long", "string")).put("logicalType", pick("date", "timestamp-micros", "uuid", "other"));
            case 4 -> tree(NAMES.isEmpty() ? primitive() : NAMES.get(RANDOM.nextInt(NAMES.size())));
            case 5 -> named("enum", 0, namespace);
            case 6 -> named("fixed", 0, namespace);
            case 7 -> decorate(object().put("type", "array")).set("items", type(depth - 1, namespace));
            case 8 -> decorate(object().put("type", "map")).set("values", type(depth - 1, namespace));
            case 9, 10 -> named("record", depth, namespace);
            default -> {
                ArrayNode union = JSON.createArrayNode();
                if (chance(50)) union.add("null");
                for (int n = RANDOM.nextInt(4); n > 0; n--) union.add(type(depth - 1, namespace));
                yield union;
            }
        };
    }

    static ObjectNode named(String kind, int depth, String enclosing) {
        String namespace = chance(70) ? enclosing : pick("", "a", "a.b");
        String name = "T" + NAMES.size();
        String full = namespace.isEmpty() ? name : namespace + "." + name;
        NAMES.add(full);
        ObjectNode node = decorate(object()).put("name", pick(name, full)).put("type", kind);
        if (!namespace.equals(enclosing) || chance(30)) node.put("namespace", namespace);
        if (kind.equals("fixed")) return (chance(30) ? decimal(node) : node).put("size", pick(0, 4, 16));
        if (kind.equals("enum")) return symbols(node);
        ArrayNode fields = node.putArray("fields");
        for (int n = chance(3) ? 0 : 1 + RANDOM.nextInt(4); n > 0; n--) fields.add(field("f" + n, type(depth - 1, namespace)));
        return node;
    }

    static ObjectNode symbols(ObjectNode node) {
        node.remove("default");
        if (chance(30)) node.put("default", "A");
        return node.set("symbols", tree(pick("A", "AB", "BA", "ABC", "CAD").split("")));
    }

    static ObjectNode decimal(ObjectNode node) {
        return node.put("logicalType", "decimal").put("scale", pick(0, 2, 12)).put("precision", pick(0, 4, 9));
    }

    static ObjectNode field(String name, JsonNode type) {
        ObjectNode field = decorate(object()).put("name", name).set("type", type);
        if (chance(10)) field.put("order", pick("ascending", "descending", "IGNORE"));
        return chance(40) ? withDefault(field) : field;
    }

    static ObjectNode withDefault(ObjectNode field) {
        field.remove("default");
        JsonNode type = field.get("type");
        if (type.isArray() && !type.isEmpty()) type = type.get(RANDOM.nextInt(type.size()));
        return switch ((type.isObject() ? type.get("type") : type).asText()) {
            case "null" -> field.putNull("default");
            case "boolean" -> field.put("default", true);
            case "int", "long" -> field.put("default", RANDOM.nextInt());
            case "float", "double" -> field.set("default", tree(pick(1, 1e-9, 2.5e12, "NaN", RANDOM.nextDouble())));
            case "string", "bytes", "enum", "fixed" -> field.put("default", "A");
            case "array" -> field.set("default", JSON.createArrayNode());
            case "map" -> field.set("default", object());
            default -> field;
        };
    }

    static ObjectNode decorate(ObjectNode node) {
        if (chance(10)) node.put("doc", pick("", "a \"quoted\"\nline", "caf\u00e9"));
        while (chance(10)) node.set(pick("x", "connect.name", "b"), tree(pick("text", 1, List.of(0.5), object().put("z", 1).putNull("a"))));
        return node;
    }

    static JsonNode mutate(JsonNode type) {
        if (chance(4)) return type(1, "");
        if (type instanceof ArrayNode union) {
            for (int i = 0; i < union.size(); i++) union.set(i, mutate(union.get(i)));
            rearrange(union, type(1, ""));
            return !union.isEmpty() && chance(10) ? union.get(0) : union;
        }
        if (chance(6)) return JSON.createArrayNode().add(primitive()).add(mutate(type));
        if (!(type instanceof ObjectNode node)) return chance(30) ? tree(primitive()) : type;
        if (node.has("name") && chance(12)) rename(node, "Renamed" + RANDOM.nextInt(3), pick("T0", "a.T0", "T1"));
        if (node.has("name") && chance(6)) node.put("namespace", pick("", "a", "c"));
        if (node.has("size") && chance(20)) node.put("size", 8);
        if (node.has("scale") && chance(40)) decimal(node);
        if (node.has("symbols") && chance(50)) symbols(node);
        for (String key : List.of("items", "values")) {
            if (node.has(key)) node.set(key, mutate(node.get(key)));
        }
        if (node.get("fields") instanceof ArrayNode fields) {
            for (JsonNode item : fields) {
                ObjectNode field = ((ObjectNode) item).set("type", mutate(item.get("type")));
                if (field.has("default")) withDefault(field);
                if (chance(10)) rename(field, "renamed" + RANDOM.nextInt(9), pick("f1", "f2", "other"));
            }
            rearrange(fields, field("added", type(1, "")));
        }
        return node;
    }

    static void rename(ObjectNode node, String name, String otherAlias) {
        ArrayNode aliases = node.putArray("aliases");
        if (chance(65)) aliases.add(node.get("name"));
        if (chance(25)) aliases.add(otherAlias);
        node.put("name", name);
    }

    /** Moving a definition behind its use makes a forward reference. */
    static void rearrange(ArrayNode items, JsonNode extra) {
        if (!items.isEmpty() && chance(15)) items.remove(RANDOM.nextInt(items.size()));
        if (!items.isEmpty() && chance(15)) items.add(items.remove(0));
        if (chance(25)) items.insert(RANDOM.nextInt(items.size() + 1), extra);
    }

    static Schema parse(String text) {
        return new Schema.Parser(NameValidator.STRICT_VALIDATOR).parse(text);
    }

    static String primitive() {
        return pick("null", "boolean", "int", "long", "float", "double", "bytes", "string");
    }

    static ObjectNode object() {
        return JSON.createObjectNode();
    }

    static JsonNode tree(Object value) {
        return JSON.valueToTree(value);
    }

    static boolean chance(int percent) {
        return RANDOM.nextInt(100) < percent;
    }

    @SafeVarargs
    static <T> T pick(T... options) {
        return options[RANDOM.nextInt(options.length)];
    }
}
