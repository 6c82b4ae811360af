import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** Kafka's Java client on default settings. The commands are described in ../README.md. */
public final class Application {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[1]));
        if (System.getenv("CLIENT_CONFIG") != null) {
            settings.putAll(Utils.propsToStringMap(Utils.loadProps(System.getenv("CLIENT_CONFIG"))));
        }
        switch (arguments[0]) {
            case "topics" -> topics(settings);
            case "produce" -> produce(settings, arguments[2]);
            case "consume" -> consume(settings, arguments[2], arguments[3]);
            default -> throw new IllegalArgumentException("unknown command: " + arguments[0]);
        }
    }

    private static void topics(Map<String, Object> settings) throws Exception {
        try (Admin admin = Admin.create(settings)) {
            admin.listTopics().names().get().forEach(System.out::println);
        }
    }

    private static void produce(Map<String, Object> settings, String topic) {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            input.lines().forEach(line -> producer.send(new ProducerRecord<>(topic, line, line), (stored, failure) -> {
                if (failure != null) {
                    failure.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
                System.out.println(stored.partition() + " " + stored.offset() + " " + line);
            }));
        }
    }

    private static void consume(Map<String, Object> settings, String topic, String group) {
        settings.put("group.id", group);
        settings.put("auto.offset.reset", "earliest");
        if (System.getProperty("group.protocol") != null) {
            settings.put("group.protocol", System.getProperty("group.protocol"));
        }
        var stopping = new AtomicBoolean();
        var status = new CompletableFuture<Integer>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            Runtime.getRuntime().halt(status.join());
        }));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!stopping.get()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    System.out.println(record.partition() + " " + record.offset() + " " + record.value());
                }
            }
        } catch (RuntimeException failure) {
            failure.printStackTrace();
            status.complete(1);
        }
        status.complete(0);
    }
}
