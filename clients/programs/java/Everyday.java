import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * The load of the benchmark's everyday rows, only in the plain mode and at a fixed rate. bench/src/everyday.rs describes
 * the arguments and the output.
 */
public class Everyday {
    static final long SECOND = 1_000_000_000L, READ_TIMEOUT = 60 * SECOND;
    static final byte[] VALUE = new byte[1000];
    static final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    /** For each reader, the latency of each record in microseconds. */
    static final List<List<Long>> readers = new ArrayList<>();
    static String bootstrap, topic;
    static int rate, written;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        bootstrap = args[0];
        topic = args[1];
        rate = Integer.parseInt(args[3]);
        if (!args[2].equals("plain") || rate == 0) throw new IllegalArgumentException("only plain, at a fixed rate");
        new Random().nextBytes(VALUE);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "acks", "all", "linger.ms", 5, "batch.size", 16384);
        for (int at = 0; at < Integer.parseInt(args[4]); at++) {
            producers.add(new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()));
            producers.get(at).partitionsFor(topic);
        }
        for (int at = 0; at < Integer.parseInt(args[5]); at++) {
            List<Long> latencies = Collections.synchronizedList(new ArrayList<>());
            readers.add(latencies);
            new Thread(() -> read(latencies)).start();
        }
        load(Integer.parseInt(args[6]));
        int warmUp = written;
        System.out.println("warm");
        long elapsed = load(Integer.parseInt(args[7]));

        long[] sorted = readers.stream().flatMap(one -> one.stream().skip(warmUp)).mapToLong(Long::longValue).sorted().toArray();
        int last = sorted.length - 1;
        System.out.printf(Locale.ROOT, "written=%d measured=%d ms=%d p50=%d p99=%d p999=%d%n", written, written - warmUp,
                elapsed / 1_000_000, sorted[last / 2], sorted[(int) (last * 0.99)], sorted[(int) (last * 0.999)]);
        System.exit(0);
    }

    /** Produces for so many seconds, and waits for every reader. Returns the nanoseconds until the last acknowledgement. */
    static long load(int seconds) throws InterruptedException {
        long began = System.nanoTime();
        for (int number = 0; number < rate * seconds; number++, written++) {
            long due = began + number * SECOND / rate;
            while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
            // The due time is the key, which spreads the records and tells the readers their age.
            byte[] key = ByteBuffer.allocate(8).putLong(due).array();
            producers.get(number % producers.size()).send(new ProducerRecord<>(topic, key, VALUE), (metadata, error) -> {
                if (error != null) fail(error);
            });
        }
        producers.forEach(KafkaProducer::flush);
        long elapsed = System.nanoTime() - began;
        for (List<Long> latencies : readers) {
            while (latencies.size() != written) {
                if (System.nanoTime() - began > elapsed + READ_TIMEOUT) {
                    throw new IllegalStateException("a reader got " + latencies.size() + " of " + written + " records");
                }
                Thread.sleep(1);
            }
        }
        return elapsed;
    }

    static void read(List<Long> latencies) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(consumer.partitionsFor(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList());
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                if (record.key() != null) latencies.add((System.nanoTime() - ByteBuffer.wrap(record.key()).getLong()) / 1000);
            }
        }
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
