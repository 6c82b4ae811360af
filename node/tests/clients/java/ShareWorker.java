import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer that prints its history. The format is described in ../README.md. */
public final class ShareWorker {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[1],
            "group.id", arguments[3],
            "max.poll.records", 100,
            "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[2]));
        long began = now();
        while (true) {
            long checked = now();
            var records = consumer.poll(Duration.ZERO);
            if (records.isEmpty()) {
                began = checked;
                records = consumer.poll(Duration.ofMillis(200));
            }
            if (records.isEmpty()) {
                continue;
            }
            print("delivered", began, records);
            Thread.sleep(records.count());
            print("accepted", now(), records);
            for (var record : records) {
                consumer.acknowledge(record, AcknowledgeType.ACCEPT);
            }
            for (var result : consumer.commitSync().entrySet()) {
                TopicPartition partition = result.getKey().topicPartition();
                if (result.getValue().isEmpty()) {
                    print("confirmed", now(), records.records(partition));
                } else {
                    System.err.println(now() + " " + partition + ": " + result.getValue().get());
                }
            }
        }
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static void print(String event, long time, Iterable<ConsumerRecord<String, String>> records) {
        var line = new StringBuilder(event + " " + time);
        for (var record : records) {
            line.append(' ').append(record.partition()).append(':').append(record.offset()).append(':').append(record.value());
        }
        System.out.println(line);
    }
}
