import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HexFormat;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

/** Answers the questions of the suite `avro` with Apache Avro: AvroJudge QUESTIONS ANSWERS, one JSON object a line. */
public class AvroJudge {
    public static void main(String[] args) throws IOException {
        var mapper = new ObjectMapper();
        var answers = new ArrayList<String>();
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            ObjectNode answer = mapper.createObjectNode();
            try {
                answer(mapper.readTree(line), answer);
            } catch (IOException | RuntimeException unreadable) {
                answer.put("decoded", mapper.writeValueAsString(unreadable.toString()));
            }
            answers.add(answer.toString());
        }
        Files.write(Path.of(args[1]), answers);
    }

    static void answer(JsonNode question, ObjectNode answer) throws IOException {
        Schema writer = parse(question, "writer", answer), reader = parse(question, "reader", answer);
        if (writer != null && reader != null) {
            var kinds = answer.putArray("kinds");
            try {
                SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities()
                    .forEach(found -> kinds.add(found.getType().name()));
            } catch (RuntimeException ambiguousAlias) {
                kinds.add("");
            }
        }
        if (writer != null && question.has("payload")) {
            byte[] payload = HexFormat.of().parseHex(question.get("payload").asText());
            Object value = new GenericDatumReader<>(writer).read(null, DecoderFactory.get().binaryDecoder(payload, null));
            var json = new ByteArrayOutputStream();
            var encoder = EncoderFactory.get().jsonEncoder(writer, json);
            new GenericDatumWriter<>(writer).write(value, encoder);
            encoder.flush();
            answer.put("decoded", json.toString(StandardCharsets.UTF_8));
        }
    }

    static Schema parse(JsonNode question, String role, ObjectNode answer) {
        if (!question.has(role)) return null;
        boolean strict = !question.has("stored");
        try {
            Schema schema = new Schema.Parser(strict ? NameValidator.STRICT_VALIDATOR : NameValidator.NO_VALIDATION)
                .setValidateDefaults(strict).parse(question.get(role).asText());
            answer.put(role, schema.toString());
            return schema;
        } catch (RuntimeException refused) {
            answer.put("error", answer.path("error").asText("") + refused);
            return null;
        }
    }
}
