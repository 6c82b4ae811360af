import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Seeks partition 0 to a stored offset and leader epoch, and prints the next record's offset. Fails on a truncation. */
public final class Seek {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(arguments[1], 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, new OffsetAndMetadata(Long.parseLong(arguments[2]), Optional.of(Integer.valueOf(arguments[3])), ""));
            System.out.print(consumer.poll(Duration.ofMinutes(1)).iterator().next().offset());
        }
    }
}
