import java.security.Security;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

/**
 * An idempotent producer writes to `orders`, and a group copies that to `copies` in transactions: Steady KEY=VALUE...
 *
 * It prints `progress` as records are copied. For each line on its input it prints the longest silences since the line
 * before. At the end of its input it stops writing, and checks the copy. An error that reaches it ends it.
 */
public class Steady {
    static final Map<String, Object> config = new HashMap<>(Map.of(
        "auto.offset.reset", "earliest", "enable.auto.commit", "false", "isolation.level", "read_committed",
        "max.block.ms", "120000", "max.poll.records", "100000", "request.timeout.ms", "10000",
        // The address of a deleted pod does not refuse connections: it does not answer.
        "socket.connection.setup.timeout.ms", "1000", "socket.connection.setup.timeout.max.ms", "2000"));
    static final Map<String, Long> last = new ConcurrentHashMap<>(), silenceMs = new ConcurrentHashMap<>();
    static final AtomicLong acknowledged = new AtomicLong();

    public static void main(String[] args) {
        Security.setProperty("networkaddress.cache.ttl", "0");
        Security.setProperty("networkaddress.cache.negative.ttl", "0");
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        for (String pair : args) config.put(pair.split("=", 2)[0], pair.split("=", 2)[1]);
        Thread reporter = new Thread(Steady::report), writer = new Thread(() -> write(reporter));
        reporter.start();
        writer.start();
        copy(writer);

        var found = new ArrayList<Long>();
        var checker = consumer("steady-check", "copies");
        while (found.size() < acknowledged.get()) checker.poll(Duration.ofSeconds(1)).forEach(it -> found.add(it.value()));
        if (!found.stream().sorted().toList().equals(LongStream.range(0, acknowledged.get()).boxed().toList())) {
            throw new AssertionError("records are lost or repeated");
        }
        System.out.println(found.size() + " records, each copied once");
        System.exit(0);
    }

    static void write(Thread reporter) {
        try (var producer = producer(config)) {
            int partitions = producer.partitionsFor("orders").size();
            for (long number = 0; reporter.isAlive(); reporter.join(50)) {
                for (int partition = 0; partition < partitions; partition++) {
                    producer.send(new ProducerRecord<>("orders", partition, null, number++), (written, error) -> {
                        if (error != null) fail(error);
                        acknowledged.incrementAndGet();
                        progressed("partition", written.partition());
                    });
                }
            }
        } catch (InterruptedException error) {
            fail(error);
        }
    }

    static void copy(Thread writer) {
        var reader = consumer("steady", "orders");
        var copier = producer(with("transactional.id", "steady"));
        copier.initTransactions();
        for (long copied = 0; writer.isAlive() || copied < acknowledged.get();) {
            var records = reader.poll(Duration.ofMillis(100));
            if (records.isEmpty()) continue;
            copier.beginTransaction();
            records.forEach(it -> copier.send(new ProducerRecord<>("copies", it.partition(), null, it.value())));
            copier.sendOffsetsToTransaction(records.nextOffsets(), reader.groupMetadata());
            copier.commitTransaction();
            progressed("commits", 0);
            System.out.println("progress " + (copied += records.count()));
        }
    }

    static void report() {
        for (var lines = new java.util.Scanner(System.in); lines.hasNextLine();) {
            System.out.println(lines.nextLine() + ": longest silence of a partition " + silenceMs.remove("partition")
                + " ms, of commits " + silenceMs.remove("commits") + " ms");
        }
    }

    static void progressed(String kind, int index) {
        Long now = System.nanoTime() / 1_000_000, before = last.put(kind + index, now);
        if (before != null) silenceMs.merge(kind, now - before, Math::max);
    }

    static Map<String, Object> with(String key, String value) {
        var own = new HashMap<>(config);
        own.put(key, value);
        return own;
    }

    static KafkaProducer<Long, Long> producer(Map<String, Object> own) {
        return new KafkaProducer<>(own, new LongSerializer(), new LongSerializer());
    }

    static KafkaConsumer<Long, Long> consumer(String group, String topic) {
        var made = new KafkaConsumer<>(with("group.id", group), new LongDeserializer(), new LongDeserializer());
        made.subscribe(List.of(topic));
        return made;
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
