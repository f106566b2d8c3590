import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's own client in transactions. Arguments: bootstrap address, what to do, a name for topics and ids, numbers. Exits with 1 if something is wrong. */
public final class Transactions {
    static final int PARTITIONS = 3;
    static String boot;
    /** See `gate` in harness/transactions.py. */
    static Path gate;

    public static void main(String[] args) throws Exception {
        boot = args[0];
        String name = args[2];
        int count = Integer.parseInt(args[3]);
        if (args[1].equals("load") && args.length > 6) gate = Path.of(args[6]);
        switch (args[1]) {
            case "commit" -> commit(name, count);
            case "copy" -> copy(name, count);
            case "fence" -> fence(name);
            case "timeout" -> timeout(name);
            case "rate" -> rate(name, count, Integer.parseInt(args[4]), Integer.parseInt(args[5]));
            case "load" -> load(name, count, Integer.parseInt(args[4]), Integer.parseInt(args[5]));
            default -> throw new IllegalArgumentException(args[1]);
        }
        System.exit(0);
    }

    static KafkaProducer<String, String> producer(String id, Object... more) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", boot, "transactional.id", id));
        for (int at = 0; at < more.length; at += 2) config.put((String) more[at], more[at + 1]);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String group, String isolation) {
        Map<String, Object> config = Map.of("bootstrap.servers", boot, "group.id", group, "isolation.level", isolation,
            "auto.offset.reset", "earliest", "enable.auto.commit", false);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void create(String... topics) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", boot))) {
            admin.createTopics(Arrays.stream(topics).map(topic -> new NewTopic(topic, PARTITIONS, (short) -1)).toList()).all().get();
        }
    }

    /** All that can be read, by partition. */
    static Map<Integer, List<String>> read(String topic, String isolation) {
        Map<Integer, List<String>> found = new TreeMap<>();
        try (KafkaConsumer<String, String> consumer = consumer("nobody", isolation)) {
            List<TopicPartition> all = new ArrayList<>();
            for (int at = 0; at < PARTITIONS; at++) all.add(new TopicPartition(topic, at));
            consumer.assign(all);
            consumer.seekToBeginning(all);
            Map<TopicPartition, Long> ends = consumer.endOffsets(all);
            while (all.stream().anyMatch(at -> consumer.position(at) < ends.get(at))) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200)))
                    found.computeIfAbsent(record.partition(), at -> new ArrayList<>()).add(record.value());
            }
        }
        return found;
    }

    static void equal(Object found, Object wanted, String what) {
        if (!found.equals(wanted)) {
            System.err.println(what + ": " + found + ", not " + wanted);
            System.exit(1);
        }
    }

    /** Transactions over all partitions, every third of them aborted. */
    static void commit(String topic, int count) throws Exception {
        create(topic);
        Map<Integer, List<String>> committed = new TreeMap<>();
        try (KafkaProducer<String, String> producer = producer(topic)) {
            producer.initTransactions();
            for (int number = 0; number < count; number++) {
                producer.beginTransaction();
                boolean aborts = number % 3 == 2;
                for (int at = 0; at < PARTITIONS; at++) {
                    String value = number + "-" + at;
                    producer.send(new ProducerRecord<>(topic, at, "key", value));
                    if (!aborts) committed.computeIfAbsent(at, any -> new ArrayList<>()).add(value);
                }
                // What was not sent yet when a transaction is aborted never is.
                producer.flush();
                if (aborts) producer.abortTransaction(); else producer.commitTransaction();
            }
        }
        equal(read(topic, "read_committed"), committed, "committed records");
        equal(read(topic, "read_uncommitted").get(0).size(), count, "all records of a partition");
        System.out.println(count + " transactions");
    }

    /** Copies a topic exactly, with transactions that are aborted at random, whatever becomes of the brokers meanwhile. */
    static void copy(String name, int count) throws Exception {
        String from = name + "-from", to = name + "-to", group = name + "-group";
        create(from, to);
        Map<Integer, List<String>> wanted = new TreeMap<>();
        try (KafkaProducer<String, String> producer = producer(name + "-seed")) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int number = 0; number < count; number++) {
                producer.send(new ProducerRecord<>(from, number % PARTITIONS, null, "" + number));
                wanted.computeIfAbsent(number % PARTITIONS, any -> new ArrayList<>()).add("" + number);
            }
            producer.commitTransaction();
        }
        System.out.println("copying");
        Random random = new Random(1);
        int aborted = 0, begun = 0;
        KafkaProducer<String, String> producer = null;
        try (KafkaConsumer<String, String> consumer = consumer(group, "read_committed")) {
            consumer.subscribe(List.of(from));
            while (!isCopied(consumer, from, wanted)) {
                if (producer == null) {
                    producer = producer(name);
                    producer.initTransactions();
                    begun++;
                }
                var records = consumer.poll(Duration.ofMillis(500));
                if (records.isEmpty()) continue;
                try {
                    producer.beginTransaction();
                    Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                    for (ConsumerRecord<String, String> record : records) {
                        producer.send(new ProducerRecord<>(to, record.partition(), null, record.value()));
                        offsets.put(new TopicPartition(from, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                    }
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    if (random.nextInt(3) > 0) {
                        producer.commitTransaction();
                        continue;
                    }
                    producer.abortTransaction();
                    aborted++;
                } catch (KafkaException error) {
                    System.out.println("begins anew: " + error);
                    producer.close(Duration.ZERO);
                    producer = null;
                }
                // What was not committed is read again.
                Map<TopicPartition, OffsetAndMetadata> known = consumer.committed(consumer.assignment(), Duration.ofMinutes(1));
                for (TopicPartition at : consumer.assignment())
                    consumer.seek(at, known.get(at) == null ? 0 : known.get(at).offset());
            }
        }
        if (producer != null) producer.close();
        equal(read(to, "read_committed").equals(wanted), true, "the copy is the original");
        System.out.println(count + " copied, " + aborted + " transactions aborted, " + begun + " producers");
    }

    static boolean isCopied(KafkaConsumer<String, String> consumer, String from, Map<Integer, List<String>> wanted) {
        for (int at = 0; at < PARTITIONS; at++) {
            TopicPartition partition = new TopicPartition(from, at);
            // The last offset is that of the transaction's marker.
            if (!consumer.assignment().contains(partition) || consumer.position(partition) < wanted.get(at).size()) return false;
        }
        return true;
    }

    /** Several producers on a topic that is there, until the standard input ends. */
    static void load(String topic, int producers, int openMs, int first) throws Exception {
        FutureTask<byte[]> input = new FutureTask<>(System.in::readAllBytes);
        new Thread(input).start();
        together(producers, seat -> () -> loadOf(topic, seat, openMs, first, input));
    }

    /** Runs so many tasks at once, and returns their results. */
    static <T> List<T> together(int count, IntFunction<Callable<T>> task) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        List<Future<T>> ended = threads.invokeAll(IntStream.range(0, count).mapToObj(task).toList());
        threads.shutdown();
        List<T> results = new ArrayList<>();
        for (Future<T> one : ended) results.add(one.get());
        return results;
    }

    /**
     * Transactions over all partitions, every third of them aborted. Prints what became of each, and when its end was asked for: `unknown` if a
     * commit failed. After any failure a new producer continues, unless there is a gate and the old one can abort.
     */
    static Void loadOf(String topic, int seat, int openMs, int first, Future<?> input) throws Exception {
        KafkaProducer<String, String> producer = null;
        for (int number = first; !input.isDone(); number++) {
            String outcome = "aborted";
            long ending = 0;
            try {
                if (producer == null) {
                    producer = producer(topic + "-java-" + seat, "request.timeout.ms", 8000, "socket.connection.setup.timeout.ms", 2000,
                        "retry.backoff.max.ms", 200, "reconnect.backoff.max.ms", 100);
                    producer.initTransactions();
                }
                producer.beginTransaction();
                for (int at = 0; at < PARTITIONS; at++) {
                    if (at == seat && at < 2) passGate(producer);
                    producer.send(new ProducerRecord<>(topic, at, "java-" + seat, "" + number));
                }
                producer.flush();
                if (seat == 2) passGate(producer);
                Thread.sleep(openMs);
                ending = System.nanoTime();
                if (number % 3 == 2) {
                    producer.abortTransaction();
                } else {
                    outcome = "unknown";
                    producer.commitTransaction();
                    outcome = "committed";
                }
            } catch (KafkaException error) {
                System.out.println("error " + seat + " " + error + ", cause: " + error.getCause());
                if (gate != null && aborts(producer)) {
                    outcome = "aborted";
                } else {
                    System.out.println("replaced");
                    if (producer != null) producer.close(Duration.ZERO);
                    producer = null;
                }
            }
            System.out.println(outcome + " " + seat + " " + number + " " + ending);
        }
        if (producer != null) producer.close();
        return null;
    }

    static void passGate(KafkaProducer<String, String> producer) throws InterruptedException {
        if (gate == null || !Files.exists(gate)) return;
        producer.flush();
        System.out.println("waiting");
        while (Files.exists(gate)) Thread.sleep(10);
    }

    static boolean aborts(KafkaProducer<String, String> producer) {
        try {
            producer.abortTransaction();
            return true;
        } catch (RuntimeException error) {
            return false;
        }
    }

    /** Whoever comes later fences who was there. */
    static void fence(String topic) throws Exception {
        create(topic);
        KafkaProducer<String, String> first = producer(topic), second = producer(topic);
        first.initTransactions();
        first.beginTransaction();
        first.send(new ProducerRecord<>(topic, 0, null, "first")).get();
        second.initTransactions();
        second.beginTransaction();
        second.send(new ProducerRecord<>(topic, 0, null, "second"));
        try {
            first.commitTransaction();
            equal("committed", "fenced", "the first producer");
        } catch (ProducerFencedException | InvalidProducerEpochException fenced) {
            System.out.println("fenced: " + fenced.getClass().getSimpleName());
        }
        second.commitTransaction();
        equal(read(topic, "read_committed"), Map.of(0, List.of("second")), "records");
    }

    /** A transaction takes too long, is aborted by its coordinator, and its producer goes on. */
    static void timeout(String topic) throws Exception {
        create(topic);
        try (KafkaProducer<String, String> producer = producer(topic, "transaction.timeout.ms", 1000)) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "late")).get();
            Thread.sleep(4000);
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "in time"));
            producer.commitTransaction();
        } catch (KafkaException error) {
            System.err.println("the producer does not go on: " + error);
            System.exit(1);
        }
        equal(read(topic, "read_committed"), Map.of(0, List.of("in time")), "records");
    }

    /**
     * Transactions of one record in each of so many partitions, for some seconds, after as many to warm up. Prints transactions per second, and
     * the median and 99th percentile of a commit in milliseconds.
     */
    static void rate(String topic, int seconds, int partitions, int producers) throws Exception {
        List<List<Long>> each = together(producers, seat -> () -> {
            List<Long> commits = new ArrayList<>();
            try (KafkaProducer<String, String> producer = producer(topic + "-" + seat)) {
                producer.initTransactions();
                long from = System.nanoTime() + seconds * 1_000_000_000L, until = from + seconds * 1_000_000_000L;
                while (System.nanoTime() < until) {
                    producer.beginTransaction();
                    for (int at = 0; at < partitions; at++) producer.send(new ProducerRecord<>(topic, at, null, "value"));
                    producer.flush();
                    long ending = System.nanoTime();
                    producer.commitTransaction();
                    if (ending >= from) commits.add(System.nanoTime() - ending);
                }
            }
            return commits;
        });
        List<Long> all = each.stream().flatMap(List::stream).sorted().toList();
        System.out.println((double) all.size() / seconds + " " + all.get(all.size() / 2) / 1e6 + " " + all.get(all.size() * 99 / 100) / 1e6);
    }
}
