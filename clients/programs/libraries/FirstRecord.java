import chronik.junit.ChronikExtension;
import java.util.Map;
import org.apache.kafka.common.serialization.StringSerializer;
import org.slf4j.LoggerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/**
 * Times the start of a test's cluster and its first acknowledged record, in a new JVM: FirstRecord kafka|chronik NODES.
 *
 * Both clusters create the topic on first use, with one partition and a replica on each node. With "running" for the
 * kind, BOOTSTRAP_SERVERS names a cluster that has the topic, and the time is the client's own.
 */
public class FirstRecord {
    public static void main(String[] args) throws Exception {
        ((ch.qos.logback.classic.Logger) LoggerFactory.getLogger("ROOT")).setLevel(ch.qos.logback.classic.Level.WARN);
        long began = System.nanoTime();
        String servers = switch (args[0]) {
            case "kafka" -> startKafka(args[1]);
            case "running" -> System.getenv("BOOTSTRAP_SERVERS");
            default -> new ChronikExtension("--nodes=" + args[1]).cluster().bootstrapServers();
        };
        long started = System.nanoTime();
        var producers = new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", servers), new StringSerializer(),
                new StringSerializer());
        new KafkaTemplate<>(producers).send("orders", "one coffee").get();
        long acknowledged = System.nanoTime();
        System.out.printf("started %d acknowledged %d%n", (started - began) / 1_000_000,
                (acknowledged - began) / 1_000_000);
        Runtime.getRuntime().halt(0);
    }

    /** Starts the broker behind the annotation EmbeddedKafka. */
    static String startKafka(String nodes) {
        var kafka = new EmbeddedKafkaKraftBroker(Integer.parseInt(nodes), 1);
        kafka.brokerProperties(Map.of("default.replication.factor", nodes));
        kafka.afterPropertiesSet();
        return kafka.getBrokersAsString();
    }
}
