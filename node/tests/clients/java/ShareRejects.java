import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer that rejects poison records. See ../README.md. */
public final class ShareRejects {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[1],
            "group.id", arguments[3],
            "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[2]));
        while (true) {
            var records = consumer.poll(Duration.ofMillis(200));
            for (var record : records) {
                consumer.acknowledge(record, record.value().startsWith("poison") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
            }
            consumer.commitSync().forEach((partition, error) -> {
                if (error.isEmpty()) {
                    records.records(partition.topicPartition()).forEach(record -> System.out.println(record.value()));
                }
            });
        }
    }
}
