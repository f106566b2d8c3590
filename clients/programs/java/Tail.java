import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Does with Java's consumer what ../franz-go/tail does. */
public class Tail {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "client.id", args[2], "client.rack", args[3],
            "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var partitions = consumer.partitionsFor(args[1]).stream();
        consumer.assign(partitions.map(info -> new TopicPartition(info.topic(), info.partition())).toList());
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                long now = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
                System.out.println(record.partition() + " " + record.offset() + " " + now);
            }
        }
    }
}
