import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** A Kafka Streams application for `seedlog test`. The arguments are its processing.guarantee and, to count, a topic. */
public final class StreamsPipeline {
    public static void main(String[] arguments) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("application.id", "pipeline");
        settings.put("processing.guarantee", arguments[0]);
        settings.put("state.dir", System.getenv("SEEDLOG_TEST_DIR") + "/state-" + System.getenv("SEEDLOG_INSTANCE"));
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Otherwise at_least_once fails on the aborted input, whether or not a fault makes it repeat output.
        settings.put("isolation.level", "read_committed");

        StreamsBuilder builder = new StreamsBuilder();
        if (arguments.length == 1) {
            builder.stream("in").to("out");
        } else {
            builder.<String, String>stream("in").groupBy((key, value) -> value.substring(value.length() - 1)).count()
                .toStream().mapValues(count -> count.toString()).to(arguments[1]);
        }
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.start();
    }
}
