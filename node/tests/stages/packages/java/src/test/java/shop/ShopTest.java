package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import seedlog.junit.Fault;
import seedlog.junit.SeedlogCluster;
import seedlog.junit.Target;

@SpringBootTest
@DirtiesContext // Spring would otherwise keep its clients after the cluster has stopped.
class ShopTest {
    @RegisterExtension
    static SeedlogCluster cluster = new SeedlogCluster().brokers(3);

    @DynamicPropertySource
    static void kafka(DynamicPropertyRegistry properties) {
        properties.add("spring.kafka.bootstrap-servers", cluster::bootstrapServers);
    }

    @Test
    void anOrderIsBilledWhenItsInvoiceMeetsABrokerCrash(@Autowired KafkaTemplate<String, String> kafka) {
        cluster.createTopic("invoices", 1);
        // The first Produce request is the order, and the second its invoice.
        Fault crash = cluster.kill(Target.api("Produce").nth(2));

        kafka.send("orders", "tea").join();

        assertEquals("tea\n", cluster.run("consume", "invoices", "--from-beginning", "-n", "1"));
        assertEquals(1, crash.hits());
    }
}
