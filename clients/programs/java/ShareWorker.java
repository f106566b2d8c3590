import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer on Kafka's own client. Arguments and lines: see `clients/harness/workers.py`. */
public class ShareWorker {
    static volatile boolean stopped;

    public static void main(String[] args) throws InterruptedException {
        Map<String, String> options = new HashMap<>();
        for (String argument : Arrays.asList(args).subList(3, args.length)) {
            String[] pair = argument.split("=", 2);
            options.put(pair[0], pair[1]);
        }
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopped = true;
            try {
                main.join();
            } catch (InterruptedException e) { }
        }));
        var text = new StringDeserializer();
        try (var consumer = new KafkaShareConsumer<>(config(args, options), text, text)) {
            consumer.subscribe(List.of(args[2]));
            loop(consumer, options);
        }
    }

    static Properties config(String[] args, Map<String, String> options) {
        Properties p = new Properties();
        p.put("bootstrap.servers", args[0]);
        p.put("group.id", args[1]);
        p.put("share.acknowledgement.mode", "explicit");
        if (options.containsKey("limit")) {
            p.put("share.acquire.mode", "record_limit");
            p.put("max.poll.records", options.get("limit"));
        }
        if (options.containsKey("user")) {
            p.put("security.protocol", "SASL_PLAINTEXT");
            p.put("sasl.mechanism", "SCRAM-SHA-512");
            p.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\""
                + options.get("user") + "\" password=\"secret\";");
        }
        return p;
    }

    static void loop(KafkaShareConsumer<String, String> consumer, Map<String, String> options)
            throws InterruptedException {
        boolean hold = options.containsKey("hold");
        long began = System.currentTimeMillis();
        while (!stopped) {
            long previous = began;
            began = Math.max(System.currentTimeMillis(), began + 1);
            var records = consumer.poll(Duration.ofMillis(200));
            if (records.isEmpty()) {
                continue;
            }
            boolean away = options.containsKey("needs") && !new java.io.File(options.get("needs")).exists();
            StringBuilder lines = new StringBuilder();
            for (var record : records) {
                CRC32 crc = new CRC32();
                crc.update(record.value().getBytes(StandardCharsets.UTF_8));
                lines.append("got " + record.partition() + " " + record.offset() + " " + record.deliveryCount().get()
                    + " " + (hold ? "hold" : acknowledgement(record, away)) + " " + crc.getValue() + " " + previous
                    + "\n");
            }
            System.out.print(lines);
            System.out.flush();
            if (hold) {
                Thread.sleep(Long.MAX_VALUE);
            }
            for (var record : records) {
                String verdict = acknowledgement(record, away);
                if (verdict.equals("accept") && options.containsKey("work")) {
                    Thread.sleep(Long.parseLong(options.get("work")));
                }
                consumer.acknowledge(record, AcknowledgeType.valueOf(verdict.toUpperCase(Locale.ROOT)));
            }
            consumer.commitSync().forEach((partition, error) -> {
                if (error.isEmpty()) {
                    System.out.println("confirmed " + partition.partition() + " " + System.currentTimeMillis());
                }
            });
        }
    }

    static String acknowledgement(ConsumerRecord<String, String> record, boolean away) {
        String fate = away ? "release" : record.value().split(" ")[0];
        if (fate.equals("retry")) {
            return record.deliveryCount().get() == 1 ? "release" : "accept";
        }
        return fate;
    }
}
