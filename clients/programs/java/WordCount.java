import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Words are counted by Kafka Streams, exactly once. Arguments: bootstrap address, name of the application, then
 * "count", a folder for its state and optionally "streams" for that group protocol and a zone (an instance, until it is killed), or
 * "judge", a seed and lines a second: writes lines until a line comes on its standard input, and reads the counts all the while.
 * Exits with 1 if a word's counts are not 1, 2, 3 and so on up to the number of times that it was written.
 */
public final class WordCount {
    static final int PARTITIONS = 4, WORDS = 500, WORDS_IN_A_LINE = 5;
    static final Duration TIMEOUT = Duration.ofMinutes(4);
    static String boot, lines, counts;

    public static void main(String[] args) throws Exception {
        boot = args[0];
        lines = args[1] + "-lines";
        counts = args[1] + "-counts";
        if (args[2].equals("count")) count(args[1], args[3], Arrays.copyOfRange(args, 4, args.length));
        else judge(Long.parseLong(args[3]), Integer.parseInt(args[4]));
    }

    static void count(String name, String state, String[] more) {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> written = builder.stream(lines);
        written.flatMapValues(line -> Arrays.asList(line.split(" "))).groupBy((key, word) -> word).count().toStream()
            .to(counts, Produced.with(Serdes.String(), Serdes.Long()));
        Properties config = new Properties();
        config.putAll(Map.of("application.id", name, "bootstrap.servers", boot, "state.dir", state, "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            // Each count is passed on, not the last one of several.
            "statestore.cache.max.bytes", 0,
            // The transaction of a killed instance is soon aborted.
            "producer.transaction.timeout.ms", 8000));
        // In a streams group, the brokers set the session timeout and the number of standby tasks.
        if (more.length > 0 && more[0].equals("streams")) config.put("group.protocol", "streams");
        else config.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 1500));
        if (more.length > 1) config.putAll(Map.of("client.tag.zone", more[1], "application.server", more[1] + ":1"));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println("a thread is replaced: " + error);
            error.printStackTrace();
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.setStateListener((now, before) -> System.out.println(before + " -> " + now));
        streams.start();
    }

    static void judge(long seed, int rate) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", boot))) {
            admin.createTopics(List.of(new NewTopic(lines, PARTITIONS, (short) -1), new NewTopic(counts, PARTITIONS, (short) -1))).all().get();
        }
        System.out.println("topics are there");
        long[] written = new long[WORDS];
        AtomicReference<Exception> failed = new AtomicReference<>();
        Thread writer = new Thread(() -> {
            try {
                write(new Random(seed), rate, written);
            } catch (Exception error) {
                failed.set(error);
            }
        });
        writer.start();
        long[] read = new long[WORDS];
        try (KafkaConsumer<String, Long> consumer = reader()) {
            long heard = System.nanoTime();
            boolean told = false;
            while (writer.isAlive() || !Arrays.equals(read, written)) {
                var records = consumer.poll(Duration.ofMillis(200));
                for (ConsumerRecord<String, Long> record : records) next(read, record);
                if (!records.isEmpty()) heard = System.nanoTime();
                if (!told && !records.isEmpty()) System.out.println("counting");
                told |= !records.isEmpty();
                if (failed.get() != null) throw failed.get();
                if (System.nanoTime() - heard > TIMEOUT.toNanos())
                    fail("no count came for " + TIMEOUT + "; " + sum(read) + " of " + sum(written) + " words are counted, at " + consumer.assignment().stream()
                        .map(at -> at + "=" + consumer.position(at)).toList());
            }
            // Whatever was counted twice would come now.
            Map<TopicPartition, Long> ends = consumer.endOffsets(consumer.assignment());
            while (ends.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue()))
                for (ConsumerRecord<String, Long> record : consumer.poll(Duration.ofMillis(200))) next(read, record);
        }
        System.out.println(sum(read) + " words counted");
        System.exit(0);
    }

    static KafkaConsumer<String, Long> reader() {
        KafkaConsumer<String, Long> consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", boot, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest", "enable.auto.commit", false), new StringDeserializer(), new LongDeserializer());
        consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(at -> new TopicPartition(counts, at)).toList());
        return consumer;
    }

    static void next(long[] read, ConsumerRecord<String, Long> record) {
        int word = Integer.parseInt(record.key().substring(1));
        if (record.value() != ++read[word])
            fail("partition " + record.partition() + ", offset " + record.offset() + ": " + record.key() + " is counted " + record.value() + ", not " + read[word]);
    }

    /** Writes until something comes on the standard input. Fills `written` in with how often each word was written. */
    static void write(Random random, int rate, long[] written) throws IOException, InterruptedException, ExecutionException {
        Map<String, Object> config = Map.of("bootstrap.servers", boot, "delivery.timeout.ms", 600_000, "linger.ms", 5);
        AtomicReference<Exception> failed = new AtomicReference<>();
        long[] sent = new long[WORDS];
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            long begun = System.nanoTime();
            for (long number = 0; System.in.available() == 0; number++) {
                StringBuilder line = new StringBuilder();
                for (int at = 0; at < WORDS_IN_A_LINE; at++) {
                    int word = random.nextInt(WORDS);
                    sent[word]++;
                    line.append(at == 0 ? "w" : " w").append(word);
                }
                producer.send(new ProducerRecord<>(lines, (int) (number % PARTITIONS), null, line.toString()), (done, error) -> {
                    if (error != null) failed.set(error);
                });
                long ahead = begun + (number + 1) * 1_000_000_000L / rate - System.nanoTime();
                if (ahead > 0) Thread.sleep(ahead / 1_000_000, (int) (ahead % 1_000_000));
            }
            producer.flush();
        }
        if (failed.get() != null) throw new ExecutionException("a line was not written", failed.get());
        System.arraycopy(sent, 0, written, 0, WORDS);
    }

    static long sum(long[] numbers) {
        return Arrays.stream(numbers).sum();
    }

    static void fail(String what) {
        System.out.println(what);
        System.exit(1);
    }
}
