package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import seedlog.junit.Fault;
import seedlog.junit.SeedlogCluster;
import seedlog.junit.Target;

class FaultsTest {
    @RegisterExtension
    SeedlogCluster cluster = new SeedlogCluster().brokers(3).setting("num.partitions", 1);

    KafkaProducer<String, String> producer(boolean idempotence) {
        Map<String, Object> settings = Map.of("bootstrap.servers", cluster.bootstrapServers(), "enable.idempotence", idempotence);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    @ParameterizedTest
    @CsvSource({"true, 1", "false, 2"})
    void onlyIdempotenceStoresARetriedRecordOnce(boolean idempotence, long copies) throws Exception {
        try (var producer = producer(idempotence)) {
            long first = producer.send(new ProducerRecord<>("orders", "first")).get().offset();
            Fault fault = cluster.dropResponse(Target.api("Produce"));

            long retried = producer.send(new ProducerRecord<>("orders", "retried")).get().offset();

            assertEquals(1, fault.hits());
            assertEquals(copies, retried - first);
        }
    }

    @Test
    void recordsSurviveAFailover() throws Exception {
        try (var producer = producer(true)) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
            int leader = cluster.leader("orders", 0);

            cluster.kill(Target.broker(leader));
            producer.send(new ProducerRecord<>("orders", "milk")).get();

            assertNotEquals(leader, cluster.leader("orders", 0));
            assertEquals("tea\nmilk\n", cluster.run("consume", "orders", "--from-beginning", "-n", "2"));
        }
    }
}
