import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A client of the operator at random: OperatorLoad BOOTSTRAP [USER PASSWORD AUTHORITY].
 *
 * It answers each line of its input with one line. crates/testing/sim-operator/src/load/library.rs describes them.
 */
public class OperatorLoad {
    static final int PATIENCE_MS = 10_000;
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
    static final Map<String, Object> common = new HashMap<>(Map.of(
        "request.timeout.ms", 4000, "metadata.max.age.ms", PATIENCE_MS));
    static final List<String> results = new ArrayList<>();
    static KafkaProducer<String, byte[]> producer;
    static KafkaConsumer<String, byte[]> consumer;

    public static void main(String[] args) throws Exception {
        var answers = System.out;
        System.setOut(System.err);
        common.put("bootstrap.servers", args[0]);
        if (args.length > 1) {
            common.putAll(Map.of("security.protocol", "SASL_SSL", "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\""
                    + args[1] + "\" password=\"" + args[2] + "\";",
                "ssl.truststore.type", "PEM", "ssl.truststore.location", args[3]));
        }
        var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String request; (request = requests.readLine()) != null; results.clear()) {
            short code = 0;
            String message = "";
            try {
                carryOut(request.split(" "));
            } catch (RuntimeException | ExecutionException error) {
                code = codeOf(error);
                message = error.toString().replaceAll("\\s", " ");
                System.err.printf("%s %.60s: %s, caused by %s%n", Instant.now(), request, message, error.getCause());
            }
            answers.println(code + "\t" + String.join(" ", results) + "\t" + message);
        }
        System.exit(0);
    }

    static void carryOut(String[] words) throws ExecutionException, InterruptedException {
        switch (words[0]) {
            case "begin" -> {
                if (producer == null) {
                    open(Map.of("transactional.id", words[1], "transaction.timeout.ms", PATIENCE_MS));
                    producer.initTransactions();
                }
                producer.beginTransaction();
            }
            case "send" -> send(words[1], Integer.parseInt(words[2]), List.of(words).subList(3, words.length));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "read" -> read(words[1], words[2]);
            case "close" -> close();
            default -> throw new AssertionError("there is no request " + words[0]);
        }
    }

    static void open(Map<String, Object> own) {
        var config = new HashMap<>(common);
        config.putAll(own);
        config.putAll(Map.of("enable.idempotence", true, "delivery.timeout.ms", PATIENCE_MS,
            "max.block.ms", PATIENCE_MS, "compression.type", CODECS.get(new Random().nextInt(CODECS.size()))));
        // The flush sends the records, so that they form one batch.
        config.put("linger.ms", 5000);
        producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer());
    }

    static void send(String topic, int partition, List<String> records)
            throws ExecutionException, InterruptedException {
        if (producer == null) open(Map.of());
        var sent = new LinkedHashMap<String, Future<RecordMetadata>>();
        for (String text : records) {
            String[] parts = text.split(":");
            byte[] value = parts[2].equals("-") ? null : HexFormat.of().parseHex(parts[2]);
            var record = new ProducerRecord<>(topic, partition, parts[1], value);
            record.headers().add("serial", parts[0].getBytes());
            sent.put(parts[0], producer.send(record));
            if (sent.get(parts[0]).isDone()) break;
        }
        producer.flush();
        ExecutionException failure = null;
        for (var entry : sent.entrySet()) {
            try {
                results.add(entry.getKey() + ":" + entry.getValue().get().offset());
            } catch (ExecutionException error) {
                // A record that is refused only for another one of its batch has no error code.
                if (failure == null || codeOf(failure) < 0) failure = error;
            }
        }
        if (failure != null) throw failure;
    }

    static void read(String topic, String group) {
        if (consumer == null) {
            var config = new HashMap<>(common);
            config.putAll(Map.of("group.id", group, "group.protocol", "classic", "isolation.level", "read_committed",
                "auto.offset.reset", "earliest", "enable.auto.commit", false, "allow.auto.create.topics", false,
                "session.timeout.ms", 6000, "heartbeat.interval.ms", 1000, "default.api.timeout.ms", PATIENCE_MS));
            consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(topic));
        }
        var deadline = Instant.now().plusMillis(PATIENCE_MS);
        Map<TopicPartition, Long> ends = Map.of();
        do {
            if (Instant.now().isAfter(deadline)) throw new TimeoutException("the consumer does not reach " + ends);
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                var serial = record.headers().lastHeader("serial");
                if (serial == null) continue;
                String value = record.value() == null ? "-" : HexFormat.of().formatHex(record.value());
                results.add(new String(serial.value()) + ":" + record.offset() + ":" + record.key() + ":" + value);
            }
            if (!ends.keySet().equals(consumer.assignment())) ends = consumer.endOffsets(consumer.assignment());
        } while (ends.isEmpty() || ends.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue()));
        // The commit names no leader epochs. It may reach a topic that has just been created again, and every later
        // member of the group would then wait for a leader with the former topic's epoch.
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var partition : ends.keySet()) offsets.put(partition, new OffsetAndMetadata(consumer.position(partition)));
        consumer.commitSync(offsets);
    }

    static void close() {
        try {
            if (producer != null) producer.close(Duration.ZERO);
            if (consumer != null) consumer.close();
        } finally {
            producer = null;
            consumer = null;
        }
    }

    static short codeOf(Throwable error) {
        if (error instanceof CommitFailedException || error instanceof RebalanceInProgressException) {
            return Errors.REQUEST_TIMED_OUT.code();
        }
        if (error instanceof ApiException || error.getCause() == null) return Errors.forException(error).code();
        return codeOf(error.getCause());
    }
}
