package seedlog.junit;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.stream.Stream;

/** Finds the {@code seedlog} binary. {@code java -jar seedlog-junit.jar ARGUMENTS} runs it. */
public final class SeedlogBinary {
    private static Path found;

    private SeedlogBinary() {}

    /** Runs the binary with this process's standard streams, and exits with its status. */
    public static void main(String[] arguments) throws IOException, InterruptedException {
        Process process;
        try {
            process = command(List.of(arguments)).inheritIO().start();
        } catch (SeedlogException | IOException error) {
            System.err.println("error: " + error.getMessage());
            // Status 1 would mean a violation in `seedlog test`.
            System.exit(2);
            return;
        }
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            process.destroy();
            process.onExit().join();
        }));
        System.exit(process.waitFor());
    }

    /** Returns the binary that {@code SEEDLOG} names, or else the one in this jar, or else the one on {@code PATH}. */
    public static synchronized Path path() {
        if (found == null) {
            String name = System.getenv().getOrDefault("SEEDLOG", "");
            found = name.isEmpty() ? extract().orElseGet(() -> search("seedlog")) : search(name);
        }
        return found;
    }

    static ProcessBuilder command(List<String> arguments) {
        List<String> command = new ArrayList<>(List.of(path().toString()));
        command.addAll(arguments);
        return new ProcessBuilder(command);
    }

    private static Optional<Path> extract() {
        try (InputStream resource = SeedlogBinary.class.getResourceAsStream("seedlog-" + platform())) {
            if (resource == null) {
                return Optional.empty();
            }
            // Only this user can write to the directory.
            Path directory = Files.createTempDirectory("seedlog-");
            Path binary = directory.resolve("seedlog").toAbsolutePath();
            directory.toFile().deleteOnExit();
            binary.toFile().deleteOnExit();
            Files.copy(resource, binary);
            if (!binary.toFile().setExecutable(true) || !Files.isExecutable(binary)) {
                throw new SeedlogException("cannot execute files in " + directory + ": set java.io.tmpdir or SEEDLOG");
            }
            return Optional.of(binary);
        } catch (IOException error) {
            throw new SeedlogException("cannot extract the seedlog binary", error);
        }
    }

    private static Path search(String name) {
        Stream<Path> candidates = name.contains("/")
            ? Stream.of(Path.of(name))
            : Stream.of(System.getenv().getOrDefault("PATH", "").split(File.pathSeparator)).map(directory -> Path.of(directory, name));
        return candidates
            .filter(path -> Files.isRegularFile(path) && Files.isExecutable(path))
            .findFirst()
            .orElseThrow(() -> new SeedlogException(
                "cannot find the executable " + name + ": put it on PATH, set SEEDLOG to its path, or use a jar with seedlog-" + platform()))
            .toAbsolutePath();
    }

    private static String platform() {
        String os = System.getProperty("os.name").toLowerCase(Locale.ROOT);
        return (os.startsWith("mac") ? "macos" : os) + "-" + System.getProperty("os.arch").replace("amd64", "x86_64");
    }
}
