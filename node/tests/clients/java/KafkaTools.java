import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's tools one after another in one JVM, which saves seconds on each.
 *
 * <p>A line of input is a tool's class, its arguments, and the file for its standard input, separated by blanks. The response is a
 * line with the exit status and the sizes of the standard output and the standard error, and then both.
 */
public class KafkaTools {
    private static final int RUNNING = -1;

    public static void main(String[] ignored) throws Exception {
        PrintStream responses = System.out;
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = commands.readLine()) != null; ) {
            ByteArrayOutputStream output = new ByteArrayOutputStream();
            ByteArrayOutputStream errors = new ByteArrayOutputStream();
            PrintStream log = System.err;
            System.setErr(new PrintStream(errors, true, StandardCharsets.UTF_8));
            int status = run(line.split(" "), output);
            System.setErr(log);
            byte[] printed = errors.toByteArray();
            responses.println(status + " " + output.size() + " " + printed.length);
            output.writeTo(responses);
            responses.write(printed);
            responses.flush();
        }
        System.exit(0);
    }

    private static int run(String[] words, OutputStream output) throws Exception {
        PrintStream captured = new PrintStream(output, true, StandardCharsets.UTF_8);
        AtomicInteger status = new AtomicInteger(RUNNING);
        List<Runnable> hooks = new ArrayList<>();
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        // A tool may catch this error, so whatever it does after its first exit does not count.
        Exit.setExitProcedure((code, message) -> {
            status.compareAndSet(RUNNING, code);
            System.setOut(new PrintStream(OutputStream.nullOutputStream()));
            throw new Error("exit " + code);
        });
        System.setOut(captured);
        System.setIn(new ByteArrayInputStream(Files.readAllBytes(Path.of(words[words.length - 1]))));
        try {
            Object arguments = Arrays.copyOfRange(words, 1, words.length - 1);
            Class.forName(words[0]).getMethod("main", String[].class).invoke(null, arguments);
        } catch (InvocationTargetException thrown) {
            if (status.compareAndSet(RUNNING, 1)) {
                thrown.getCause().printStackTrace();
            }
        }
        System.setOut(captured);
        hooks.forEach(Runnable::run);
        return Math.max(0, status.get());
    }
}
