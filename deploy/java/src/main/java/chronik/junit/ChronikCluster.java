package chronik.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.Map;

/**
 * A running cluster. It stops and deletes its data when it is closed, or when the JVM ends, also if that is killed.
 *
 * <p>This class is thread-safe, and does not need JUnit.
 */
public final class ChronikCluster implements AutoCloseable {
    private static final String HOW_TO_GET = "run `cargo build` in Chronik's checkout or unpack a release, "
            + "and name the binary in CHRONIK_BIN";

    private final Process process;
    /** A write fails silently if the cluster has ended, which the missing answer or the exit code reports. */
    private final PrintWriter requests;
    private final BufferedReader answers;
    private final Map<String, String> environment = new HashMap<>();

    private ChronikCluster(Process process) {
        this.process = process;
        requests = new PrintWriter(process.getOutputStream(), true, UTF_8);
        answers = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8));
        for (String pair : answer().split("\t")) {
            String[] parts = pair.split("=", 2);
            environment.put(parts[0], parts[1]);
        }
    }

    /**
     * Starts a cluster on free ports.
     *
     * @param options options of {@code chronik dev}, such as {@code --nodes=1} or {@code --chaos}
     * @throws UncheckedIOException if the binary cannot be run
     * @throws IllegalStateException if the cluster does not start
     */
    public static ChronikCluster start(String... options) {
        try (Binary binary = new Binary()) {
            return new ChronikCluster(binary.start(options));
        } catch (IOException error) {
            throw new UncheckedIOException(error.getMessage() + ": " + HOW_TO_GET, error);
        }
    }

    /** Returns the {@code host:port} of each node, joined with commas. */
    public String bootstrapServers() {
        return environment.get("BOOTSTRAP_SERVERS");
    }

    /** Returns the address of the cluster's schema registry. */
    public String schemaRegistryUrl() {
        return environment.get("SCHEMA_REGISTRY_URL");
    }

    /** Returns all the variables that {@code chronik dev} gives to a command. */
    public Map<String, String> environment() {
        return Map.copyOf(environment);
    }

    /**
     * Injects a fault, and returns what has happened.
     *
     * @param fault the arguments of {@code chronik chaos}, such as {@code crash --node 2}
     * @throws IllegalStateException if there is no such fault, or it cannot be injected
     */
    public synchronized String inject(String fault) {
        requests.println(fault.replace('\n', ' '));
        return answer();
    }

    /** Stops the cluster, and waits until its data is deleted. It may be called again. */
    @Override
    public synchronized void close() {
        requests.println("stop");
        int code = process.onExit().join().exitValue();
        if (code != 0) {
            throw new IllegalStateException("chronik dev ended with exit code " + code + "; see stderr");
        }
    }

    private String answer() {
        String line;
        try {
            line = answers.readLine();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        if (line == null) {
            throw new IllegalStateException("chronik dev has ended; the reason is on stderr");
        }
        String text = line.substring(line.indexOf(' ') + 1);
        if (!line.startsWith("ok ")) {
            throw new IllegalStateException("chronik dev: " + text);
        }
        return text;
    }
}
