import java.io.FileReader;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.config.ConfigResource;

/**
 * Waits until Strimzi's two rules allow the restart of a combined node: {@code Roller PROPERTIES HOST NODE}.
 *
 * <p>It asks the controllers directly, on port 9090, and the brokers on 9091, as the operator does.
 */
public class Roller {
    public static void main(String[] args) throws Exception {
        int node = Integer.parseInt(args[2]);
        try (Admin controllers = admin(args[0], "bootstrap.controllers", args[1] + ":9090");
             Admin brokers = admin(args[0], "bootstrap.servers", args[1] + ":9091")) {
            while (!keepsQuorum(controllers, node) || !keepsPartitions(brokers, node)) Thread.sleep(300);
            var features = controllers.describeFeatures().featureMetadata().get().finalizedFeatures();
            System.out.println("allowed at metadata.version " + features.get("metadata.version").maxVersionLevel());
        }
    }

    static Admin admin(String file, String key, String address) throws Exception {
        var properties = new Properties();
        properties.load(new FileReader(file));
        properties.put(key, address);
        return Admin.create(properties);
    }

    static String setting(Admin admin, ConfigResource.Type type, Object name, String key) throws Exception {
        var resource = new ConfigResource(type, name.toString());
        return admin.describeConfigs(List.of(resource)).all().get().get(resource).get(key).value();
    }

    static boolean keepsQuorum(Admin admin, int node) throws Exception {
        QuorumInfo quorum = admin.describeMetadataQuorum().quorumInfo().get();
        long timeout = Long.parseLong(
            setting(admin, ConfigResource.Type.BROKER, quorum.leaderId(), "controller.quorum.fetch.timeout.ms"));
        long now = quorum.voters().stream().filter(voter -> voter.replicaId() == quorum.leaderId())
            .findAny().orElseThrow().lastCaughtUpTimestamp().orElseThrow();
        long current = quorum.voters().stream().filter(voter -> voter.replicaId() != node)
            .filter(voter -> now - voter.lastCaughtUpTimestamp().orElse(0) < timeout).count();
        return current > quorum.voters().size() / 2;
    }

    static boolean keepsPartitions(Admin admin, int node) throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        for (var topic : admin.describeTopics(names).allTopicNames().get().values()) {
            int minimum = Integer.parseInt(setting(admin, ConfigResource.Type.TOPIC, topic.name(), "min.insync.replicas"));
            for (var partition : topic.partitions()) {
                int inSync = partition.isr().size();
                boolean needsIt = inSync == minimum && has(partition.isr(), node)
                    || inSync < minimum && has(partition.replicas(), node);
                if (partition.replicas().size() > minimum && needsIt) return false;
            }
        }
        return true;
    }

    static boolean has(List<Node> nodes, int id) {
        return nodes.stream().anyMatch(node -> node.id() == id);
    }
}
