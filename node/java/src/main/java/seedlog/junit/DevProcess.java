package seedlog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Owns a {@code seedlog dev} process and its directory. */
final class DevProcess {
    private static final int START_TIMEOUT_SECONDS = 60;
    private static final int COMMAND_TIMEOUT_SECONDS = 120;
    private static final int LOG_LINES_MAX = 500;
    private static final String LOG = "brokers.log";
    private static final Pattern UNKNOWN_SETTING = Pattern.compile("(unknown setting .+?) is ignored(; did you mean \\S+\\?)?");

    private final Path directory;
    private final Process process;
    private final FaultApi faults;
    private final String bootstrapServers;
    private final String schemaRegistryUrl;
    private final Thread cleanup = new Thread(this::remove);

    DevProcess(List<String> options, boolean schemaRegistry) throws IOException {
        // The kernel closes the pipe to its stdin however this process ends.
        List<String> arguments = new ArrayList<>(List.of("dev", "--listen=127.0.0.1:0", "--faults=127.0.0.1:0", "--stop-on-stdin-close"));
        arguments.addAll(options);
        if (schemaRegistry) {
            arguments.add("--schema-registry=127.0.0.1:0");
        }
        ProcessBuilder command = SeedlogBinary.command(arguments);
        // Only the warnings in the log name unknown settings.
        command.environment().computeIfPresent("SEEDLOG_LOG",
            (name, levels) -> levels.isEmpty() || levels.matches("(?i)(.*,)?(warn|info|debug|trace)(,.*)?") ? levels : levels + ",warn");
        directory = Files.createTempDirectory("seedlog-");
        try {
            process = command.directory(directory.toFile()).redirectError(directory.resolve(LOG).toFile()).start();
        } catch (IOException error) {
            deleteDirectory();
            throw error;
        }
        Runtime.getRuntime().addShutdownHook(cleanup);
        CompletableFuture<Void> ready = new CompletableFuture<>();
        ready.orTimeout(START_TIMEOUT_SECONDS, TimeUnit.SECONDS).exceptionally(timeout -> {
            process.toHandle().destroyForcibly();
            return null;
        });
        try {
            schemaRegistryUrl = schemaRegistry ? readLine("schema-registry url=") : null;
            faults = new FaultApi(readLine("faults url="));
            bootstrapServers = readLine("ready bootstrap=");
            checkSettings();
        } catch (IOException | RuntimeException error) {
            remove();
            throw error;
        } finally {
            ready.complete(null);
        }
    }

    FaultApi faults() {
        return faults;
    }

    String bootstrapServers() {
        return bootstrapServers;
    }

    String schemaRegistryUrl() {
        if (schemaRegistryUrl == null) {
            throw new IllegalStateException("the schema registry is off; call schemaRegistry() before the cluster starts");
        }
        return schemaRegistryUrl;
    }

    String log() {
        Deque<String> lines = new ArrayDeque<>();
        String omitted = "";
        try (BufferedReader log = new BufferedReader(new InputStreamReader(Files.newInputStream(directory.resolve(LOG)), UTF_8))) {
            for (String line = log.readLine(); line != null; line = log.readLine()) {
                lines.add(line + "\n");
                if (lines.size() > LOG_LINES_MAX) {
                    lines.remove();
                    omitted = "(the last " + LOG_LINES_MAX + " lines)\n";
                }
            }
        } catch (IOException error) {
            return "cannot read the brokers' log: " + error + "\n";
        }
        return omitted + String.join("", lines);
    }

    /** Runs a client command against the brokers, and returns its standard output. */
    String run(List<String> arguments) {
        return runAt(bootstrapServers, arguments);
    }

    String runAt(String servers, List<String> arguments) {
        String name = "seedlog " + String.join(" ", arguments);
        ProcessBuilder command = SeedlogBinary.command(arguments);
        command.command().add("--bootstrap-server=" + servers);
        // These name the credentials and the registry of another cluster.
        command.environment().remove("SEEDLOG_COMMAND_CONFIG");
        command.environment().remove("SCHEMA_REGISTRY_URL");
        if (schemaRegistryUrl != null) {
            command.environment().put("SCHEMA_REGISTRY_URL", schemaRegistryUrl);
        }
        try {
            Path output = Files.createTempFile(directory, "stdout", null);
            Path errors = Files.createTempFile(directory, "stderr", null);
            Process client = command.redirectOutput(output.toFile()).redirectError(errors.toFile()).start();
            try {
                client.getOutputStream().close();
                if (!client.waitFor(COMMAND_TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
                    throw new SeedlogException(name + " did not exit within " + COMMAND_TIMEOUT_SECONDS + " s");
                }
            } finally {
                client.destroyForcibly();
            }
            if (client.exitValue() != 0) {
                throw new SeedlogException(name + " exited with status " + client.exitValue() + ":\n" + text(errors));
            }
            return text(output);
        } catch (IOException | InterruptedException error) {
            throw new SeedlogException("cannot run " + name, error);
        }
    }

    void close() {
        String early = process.isAlive() ? null : "seedlog dev exited early, with status " + process.exitValue() + ":\n" + log();
        remove();
        if (early != null) {
            throw new SeedlogException(early);
        }
    }

    private void checkSettings() throws IOException {
        List<String> misspelt = new ArrayList<>();
        Matcher unknown = UNKNOWN_SETTING.matcher(text(directory.resolve(LOG)));
        while (unknown.find()) {
            if (unknown.group(2) != null) {
                misspelt.add(unknown.group(1) + unknown.group(2));
            } else {
                // A name that resembles none may be real: that of an older Kafka, or of a vendor.
                System.err.println("seedlog: " + unknown.group());
            }
        }
        if (!misspelt.isEmpty()) {
            throw new SeedlogException(String.join("\n", misspelt));
        }
    }

    private String readLine(String prefix) throws IOException {
        String line = process.inputReader(UTF_8).readLine();
        if (line == null || !line.startsWith(prefix)) {
            throw new SeedlogException("seedlog dev failed, or was not ready within " + START_TIMEOUT_SECONDS + " s:\n" + log());
        }
        return line.substring(prefix.length());
    }

    private void remove() {
        process.destroyForcibly().onExit().join();
        deleteDirectory();
        try {
            Runtime.getRuntime().removeShutdownHook(cleanup);
        } catch (IllegalStateException alreadyShuttingDown) {
            // The hook is running.
        }
    }

    private void deleteDirectory() {
        try (Stream<Path> paths = Files.walk(directory)) {
            paths.sorted(Comparator.reverseOrder()).forEach(path -> path.toFile().delete());
        } catch (IOException | UncheckedIOException error) {
            System.err.println("cannot delete " + directory + ": " + error);
        }
    }

    private static String text(Path file) throws IOException {
        return new String(Files.readAllBytes(file), UTF_8);
    }
}
