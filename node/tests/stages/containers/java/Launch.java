import java.io.IOException;
import org.testcontainers.containers.Container.ExecResult;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with one of Testcontainers' Kafka modules, prints its address, and stops it at the end of the input. */
final class Launch {
    private static final DockerImageName APACHE = DockerImageName.parse("seedlog").asCompatibleSubstituteFor("apache/kafka");
    private static final DockerImageName CONFLUENT = DockerImageName.parse("seedlog").asCompatibleSubstituteFor("confluentinc/cp-kafka");

    private Launch() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws IOException, InterruptedException {
        String module = arguments[0];
        try (GenericContainer<?> container = switch (module) {
            case "apache" -> new KafkaContainer(APACHE);
            case "listener" -> new KafkaContainer(APACHE).withListener("127.0.0.2:29092");
            case "confluent" -> new ConfluentKafkaContainer(CONFLUENT);
            case "deprecated" -> new org.testcontainers.containers.KafkaContainer(CONFLUENT);
            case "deprecated-kraft" -> new org.testcontainers.containers.KafkaContainer(CONFLUENT).withKraft();
            default -> throw new IllegalArgumentException(module);
        }) {
            container.start();
            if (module.equals("listener")) {
                ExecResult listed = container.execInContainer("kafka-topics", "--bootstrap-server", "127.0.0.2:29092", "--list");
                if (listed.getExitCode() != 0) {
                    throw new IllegalStateException(listed.getStderr());
                }
            }
            System.out.println(container.getHost() + ":" + container.getFirstMappedPort());
            System.in.readAllBytes();
        }
    }
}
