package chronik.junit;

import java.io.File;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.URL;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;

/**
 * Runs the binary that CHRONIK_BIN names, or else the one in this jar, or else the one on the PATH.
 *
 * <p>The jar's binary runs from a temporary copy, which {@link #close} deletes while the process goes on.
 */
final class Binary implements AutoCloseable {
    private static final String PREFIX = "chronik-junit-";
    private static final String SUFFIX = ".bin";
    /** A copy of this age was left by a JVM that was killed while its cluster started. */
    private static final long ABANDONED_MILLIS = 60_000;

    private File copy;

    Process start(String... options) throws IOException {
        // A process that starts meanwhile would inherit the open copy, and a file that is being written cannot be run.
        synchronized (Binary.class) {
            List<String> command = new ArrayList<>(List.of(find(), "dev", "--attached"));
            command.addAll(List.of(options));
            return new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        }
    }

    @Override
    public void close() {
        if (copy != null) {
            copy.delete();
        }
    }

    private String find() throws IOException {
        String named = System.getenv("CHRONIK_BIN");
        if (named != null && !named.isEmpty()) {
            return named;
        }
        String system = System.getProperty("os.name").replace("Mac OS X", "macos").toLowerCase(Locale.ROOT);
        String processor = System.getProperty("os.arch").replace("amd64", "x86_64");
        URL bundled = Binary.class.getResource(String.join("-", "chronik", system, processor));
        if (bundled == null) {
            return "chronik";
        }
        copy = Files.createTempFile(PREFIX, SUFFIX).toAbsolutePath().toFile();
        deleteAbandonedCopies(copy.getParentFile());
        // Appending avoids a truncation, after which ext4 would write the file to the disk when it is closed.
        try (InputStream from = bundled.openStream(); OutputStream to = new FileOutputStream(copy, true)) {
            byte[] buffer = new byte[256 << 10];
            for (int length = from.read(buffer); length >= 0; length = from.read(buffer)) {
                to.write(buffer, 0, length);
            }
        }
        copy.setExecutable(true);
        return copy.getPath();
    }

    private static void deleteAbandonedCopies(File folder) {
        File[] copies = folder.listFiles((parent, name) -> name.startsWith(PREFIX) && name.endsWith(SUFFIX));
        for (File file : copies == null ? new File[0] : copies) {
            if (System.currentTimeMillis() - file.lastModified() > ABANDONED_MILLIS) {
                file.delete();
            }
        }
    }
}
