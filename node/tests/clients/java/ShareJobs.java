import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Share consumers with implicit acknowledgements, which crash on a poison record. See ../README.md. */
public final class ShareJobs {
    private static final byte[] POISON = "poison".getBytes();

    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[1],
            "group.id", arguments[3],
            "max.poll.records", arguments[5]);
        for (int member = 0; member < Integer.parseInt(arguments[4]); member++) {
            new Thread(() -> {
                try {
                    work(settings, arguments[2]);
                } catch (InterruptedException | RuntimeException error) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(2);
                }
            }).start();
        }
    }

    private static void work(Map<String, Object> settings, String topic) throws InterruptedException {
        var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            Thread.sleep(100);
            var lines = new StringBuilder();
            for (var record : records) {
                if (Arrays.equals(record.value(), POISON)) {
                    Runtime.getRuntime().halt(1);
                }
                lines.append(record.partition() + " " + record.offset() + " " + record.deliveryCount().orElseThrow() + "\n");
            }
            System.out.print(lines);
        }
    }
}
