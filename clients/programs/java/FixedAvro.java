import java.io.IOException;
import java.util.Map;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.storage.Converter;

/**
 * Reads framed Avro records of longs, doubles and strings, whose schema is the setting `schema`. It does the least that
 * a converter can, which favors the sink that is measured with it.
 */
public final class FixedAvro implements Converter {
    private GenericDatumReader<GenericRecord> reader;
    private BinaryDecoder decoder;
    private GenericRecord record;
    private Schema schema;

    @Override
    public void configure(Map<String, ?> config, boolean isKey) {
        org.apache.avro.Schema avro = new org.apache.avro.Schema.Parser().parse(config.get("schema").toString());
        SchemaBuilder builder = SchemaBuilder.struct();
        for (var field : avro.getFields()) {
            builder.field(field.name(), switch (field.schema().getType()) {
                case LONG -> Schema.INT64_SCHEMA;
                case DOUBLE -> Schema.FLOAT64_SCHEMA;
                default -> Schema.STRING_SCHEMA;
            });
        }
        reader = new GenericDatumReader<>(avro);
        schema = builder.build();
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        try {
            decoder = DecoderFactory.get().binaryDecoder(value, 5, value.length - 5, decoder);
            record = reader.read(record, decoder);
        } catch (IOException error) {
            throw new DataException(error);
        }
        Struct row = new Struct(schema);
        for (var field : schema.fields()) {
            Object one = record.get(field.index());
            row.put(field, one instanceof CharSequence text ? text.toString() : one);
        }
        return new SchemaAndValue(schema, row);
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        throw new UnsupportedOperationException("this converter only reads");
    }
}
