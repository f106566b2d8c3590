import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Records a history with Java's clients, old or new. Arguments and lines: see clients/faults/histories.py. */
public class History {
    static final int PARTITIONS = 3, RECORD_PAUSE_MS = 100, TRANSACTION_PAUSE_MS = 500;
    static String bootstrap, name;

    final String role, topic;
    int number;

    History(String role) {
        this.role = role;
        this.topic = name + "-" + role;
    }

    public static void main(String[] args) {
        bootstrap = args[0];
        name = args[1];
        for (String role : args[2].split(",")) {
            new Thread(new History(role)::run).start();
        }
    }

    void run() {
        while (true) {
            try {
                Thread.sleep(TRANSACTION_PAUSE_MS);
                switch (role) {
                    case "default" -> write(Map.of());
                    case "idempotent" -> write(Map.of("enable.idempotence", true));
                    case "transactional" -> transact();
                    default -> read();
                }
            } catch (Exception error) {
                note("error", error);
            }
        }
    }

    void note(String event, Object details) {
        System.out.println(System.currentTimeMillis() + " " + role + " " + event + " " + details.toString().replace('\n', ' '));
    }

    KafkaProducer<String, String> producer(Map<String, Object> settings) {
        Map<String, Object> config = new HashMap<>(settings);
        config.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    ProducerRecord<String, String> record(int partition) {
        return new ProducerRecord<>(topic, partition, null, Integer.toString(number));
    }

    void write(Map<String, Object> settings) throws InterruptedException {
        var producer = producer(settings);
        while (true) {
            int sent = ++number;
            note("sent", sent);
            producer.send(record(sent % PARTITIONS), (metadata, error) ->
                note(error == null ? "acked" : "failed", error == null ? sent : sent + " " + error));
            Thread.sleep(RECORD_PAUSE_MS);
        }
    }

    @SuppressWarnings("removal")
    void transact() throws InterruptedException {
        var producer = producer(Map.of("transactional.id", topic));
        try {
            producer.initTransactions();
            while (true) {
                note("sent", ++number);
                producer.beginTransaction();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(record(partition));
                }
                producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(number)),
                    new ConsumerGroupMetadata(topic));
                producer.flush();
                if (number % 4 == 0) {
                    producer.abortTransaction();
                    note("aborted", number);
                } else {
                    note("committing", number);
                    producer.commitTransaction();
                    note("acked", number);
                }
                Thread.sleep(TRANSACTION_PAUSE_MS);
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    void read() throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", topic,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name + "-idempotent", name + "-transactional"));
        while (true) {
            try {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    note("read", record.topic() + " " + record.partition() + " " + record.offset());
                }
            } catch (KafkaException error) {
                note("error", error);
            }
            Thread.sleep(2 * RECORD_PAUSE_MS);
        }
    }
}
