import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.storage.Converter;

/**
 * Writes Avro in the registry's framing, in place of Confluent's converter, which Maven Central lacks. Apicurio's
 * AvroData maps the types. The setting `urls` has the registry's nodes.
 */
public final class AvroConverter implements Converter {
    private final AvroData data = new AvroData(100);
    private final Map<org.apache.avro.Schema, Integer> ids = new HashMap<>();
    private String[] urls;
    private String suffix;

    @Override
    public void configure(Map<String, ?> config, boolean isKey) {
        urls = config.get("urls").toString().split(",");
        suffix = isKey ? "-key" : "-value";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) return null;
        org.apache.avro.Schema avro = data.fromConnectSchema(schema);
        int id = ids.computeIfAbsent(avro, unknown -> register(topic + suffix, unknown));
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.writeBytes(ByteBuffer.allocate(5).putInt(1, id).array());
        try {
            new GenericDatumWriter<>(avro)
                .write(data.fromConnectData(schema, value), EncoderFactory.get().directBinaryEncoder(out, null));
        } catch (IOException error) {
            throw new ConnectException(error);
        }
        return out.toByteArray();
    }

    /** Tries the nodes in turn for a minute, since the test kills them. */
    private int register(String subject, org.apache.avro.Schema schema) {
        ObjectMapper json = new ObjectMapper();
        String body = json.createObjectNode().put("schema", schema.toString()).toString();
        HttpClient client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
        Object failure = null;
        for (int attempt = 0; attempt < 600; attempt++) {
            try {
                Thread.sleep(100);
                URI uri = URI.create(urls[attempt % urls.length] + "/subjects/" + subject + "/versions");
                HttpResponse<String> response = client.send(
                    HttpRequest.newBuilder(uri).header("Content-Type", "application/json")
                        .POST(HttpRequest.BodyPublishers.ofString(body)).build(),
                    HttpResponse.BodyHandlers.ofString());
                if (response.statusCode() == 200) return json.readTree(response.body()).get("id").asInt();
                failure = response.body();
            } catch (IOException | InterruptedException error) {
                failure = error;
            }
        }
        throw new ConnectException("cannot register a schema of " + subject + ": " + failure);
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("this converter only writes");
    }
}
