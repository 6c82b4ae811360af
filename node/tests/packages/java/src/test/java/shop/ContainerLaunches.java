package shop;

import static org.mockito.ArgumentMatchers.anyInt;
import static org.mockito.Mockito.RETURNS_DEEP_STUBS;
import static org.mockito.Mockito.doNothing;
import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.spy;
import static org.mockito.Mockito.when;
import static org.springframework.test.util.ReflectionTestUtils.getField;
import static org.springframework.test.util.ReflectionTestUtils.invokeMethod;

import com.github.dockerjava.api.command.InspectContainerResponse;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import net.minidev.json.JSONValue;
import org.mockito.ArgumentCaptor;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Writes what Testcontainers' Kafka modules would run and wait for to a JSON file, for test_image.py. It uses no container engine. */
final class ContainerLaunches {
    private ContainerLaunches() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws IOException {
        DockerImageName apache = DockerImageName.parse("seedlog").asCompatibleSubstituteFor("apache/kafka");
        DockerImageName confluent = DockerImageName.parse("seedlog").asCompatibleSubstituteFor("confluentinc/cp-kafka");
        Files.writeString(Path.of(arguments[0]), JSONValue.toJSONString(Map.of(
            "java", launch(offline(new KafkaContainer(apache))),
            "java-listener", launch(offline(new KafkaContainer(apache)).withListener("127.0.0.2:29092")),
            "java-confluent", launch(offline(new ConfluentKafkaContainer(confluent))),
            "java-deprecated", launch(offline(new org.testcontainers.containers.KafkaContainer(confluent))),
            "java-deprecated-kraft", launch(offline(new org.testcontainers.containers.KafkaContainer(confluent)).withKraft()))));
    }

    /** Stubs the methods that would call a container engine. */
    private static <T extends GenericContainer<?>> T offline(T real) {
        T container = spy(real);
        doReturn("localhost").when(container).getHost();
        doReturn("seedlog:latest").when(container).getDockerImageName();
        doReturn(19092).when(container).getMappedPort(anyInt());
        return container;
    }

    private static Map<String, Object> launch(GenericContainer<?> container) {
        var script = ArgumentCaptor.forClass(Transferable.class);
        var path = ArgumentCaptor.forClass(String.class);
        var inspected = mock(InspectContainerResponse.class, RETURNS_DEEP_STUBS);
        when(inspected.getConfig().getHostName()).thenReturn("container");
        doNothing().when(container).copyFileToContainer(script.capture(), path.capture());

        invokeMethod(container, "configure");
        invokeMethod(container, "containerIsStarting", inspected);

        Object definition = invokeMethod(container, "getContainerDef");
        Object wait = invokeMethod(container, "getWaitStrategy");
        Map<String, Object> launch = new HashMap<>();
        launch.put("entrypoint", getField(definition, "entrypoint"));
        launch.put("command", container.getCommandParts());
        launch.put("environment", container.getEnvMap());
        launch.put("port", container.getExposedPorts().get(0));
        launch.put("script_path", path.getValue());
        launch.put("script", new String(script.getValue().getBytes()));
        launch.put("pattern", getField(wait, "regEx"));
        return launch;
    }
}
