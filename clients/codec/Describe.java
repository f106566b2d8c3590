import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageSizeAccumulator;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.common.record.internal.BaseRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * Prints the description of an API's messages as `crates/protocol/wire/messages` holds them, found out from Kafka's classes: names
 * and types by reflection, versions by their schemas, nulls and what may be left out by trying to write them.
 *
 * java -cp "/opt/kafka/libs/*" Describe.java API...
 */
public class Describe {
    private static final ByteBuffer SPACE = ByteBuffer.allocate(1 << 16);
    private final short oldest;
    private final short newest;
    private final Set<Class<?>> described = new HashSet<>();

    private Describe(short oldest, short newest) {
        this.oldest = oldest;
        this.newest = newest;
    }

    public static void main(String[] args) throws Exception {
        for (ApiMessageType api : ApiMessageType.values()) {
            if (args.length > 0 && !List.of(args).contains(api.name)) continue;
            short oldest = api.lowestSupportedVersion(), newest = api.highestSupportedVersion(false);
            if (api.highestSupportedVersion(true) != newest) {
                System.err.println(api.name + ": not stable up to " + api.highestSupportedVersion(true));
            }
            if (oldest > newest) continue;
            Schema[][] schemas = {api.requestSchemas(), api.responseSchemas()};
            int flexible = newest + 1;
            while (flexible > oldest && isFlexible(schemas[0][flexible - 1]) && isFlexible(schemas[1][flexible - 1])) flexible--;
            System.out.println(api.name + " = " + api.apiKey() + ", versions " + oldest + "-" + newest
                + (flexible > newest ? "" : ", flexible " + flexible + "+"));
            for (int i = 0; i < 2; i++) {
                System.out.println("\n" + (i == 0 ? "request" : "response"));
                Class<?> type = Class.forName("org.apache.kafka.common.message." + api.name + (i == 0 ? "Request" : "Response") + "Data");
                new Describe(oldest, newest).structure("    ", type, schemas[i]);
                for (int version = oldest; version < flexible; version++) {
                    if (isFlexible(schemas[i][version])) throw new IllegalStateException(type + " is flexible at " + version);
                }
            }
            System.out.println();
        }
    }

    private static boolean isFlexible(Schema schema) {
        for (BoundField field : schema.fields()) if (field.def.type instanceof TaggedFields) return true;
        return false;
    }

    /** A field as one version's schema has it. */
    private record Wire(String name, Type type, Integer tag) { }

    private static Wire find(Schema schema, Field field) {
        if (schema == null) return null;
        for (BoundField each : schema.fields()) {
            if (each.def.type instanceof TaggedFields tagged) {
                for (var entry : tagged.fields().entrySet()) {
                    if (plain(entry.getValue().name).equals(plain(field.getName()))) {
                        return new Wire(entry.getValue().name, entry.getValue().type, entry.getKey());
                    }
                }
            } else if (plain(each.def.name).equals(plain(field.getName()))) {
                return new Wire(each.def.name, each.def.type, null);
            }
        }
        return null;
    }

    private static String plain(String name) {
        return name.replace("_", "").toLowerCase();
    }

    private void structure(String indent, Class<?> type, Schema[] byVersion) throws Exception {
        for (Field field : type.getDeclaredFields()) {
            if (Modifier.isStatic(field.getModifiers())) continue;
            field.setAccessible(true);
            Wire[] wire = new Wire[newest + 1];
            int since = -1, until = -1;
            for (int version = oldest; version <= newest; version++) {
                wire[version] = find(byVersion[version], field);
                if (wire[version] == null) continue;
                if (since < 0) since = version;
                until = version;
            }
            if (since < 0) continue;
            print(indent, type, field, wire, since, until, byVersion);
        }
    }

    private void print(String indent, Class<?> type, Field field, Wire[] wire, int since, int until, Schema[] parent) throws Exception {
        Class<?> element = elementType(field);
        boolean isList = Collection.class.isAssignableFrom(field.getType());
        Class<?> inner = isList ? element : field.getType();
        boolean isStruct = Message.class.isAssignableFrom(inner);
        Type last = wire[until].type;
        String name = isStruct ? inner.getSimpleName()
            : BaseRecords.class.isAssignableFrom(inner) ? "records" : scalar(isList ? last.arrayElementType().get() : last);
        StringBuilder line = new StringBuilder(indent).append(wire[until].name).append(": ")
            .append(isList ? "[" + name + "]" : name).append(range(", ", since, until, parent));
        int[] nulls = nulls(type, field, since, until);
        if (nulls != null) line.append(", null").append(range(" ", nulls[0], nulls[1], wire));
        if (wire[until].tag != null) {
            line.append(", tag ").append(wire[until].tag);
            if (wire[since].tag == null) throw new IllegalStateException(type + " " + field + " is tagged later");
        }
        String given = byDefault(type, field, nulls != null);
        if (given != null) line.append(", default ").append(given);
        if (isIgnorable(type, field, wire, parent)) line.append(", ignorable");
        System.out.println(line);
        if (!isStruct || !described.add(inner)) return;
        Schema[] below = new Schema[newest + 1];
        for (int version = since; version <= until; version++) {
            Type each = wire[version].type;
            while (each.isArray()) each = each.arrayElementType().get();
            below[version] = (Schema) each;
        }
        structure(indent + "    ", inner, below);
    }

    /** Versions out of those that `all` has: nothing if it is every one of them. */
    private String range(String before, int since, int until, Object[] all) {
        boolean toEnd = until == newest || all[until + 1] == null;
        boolean fromStart = since == oldest || all[since - 1] == null;
        return toEnd && fromStart ? "" : before + since + (toEnd ? "+" : "-" + until);
    }

    private static String scalar(Type type) {
        String name = type.toString().replace("COMPACT_", "").replace("NULLABLE_", "").toLowerCase();
        return switch (name) {
            case "boolean" -> "bool";
            case "float64" -> "f64";
            default -> name.replace("uint", "u").replace("int", "i");
        };
    }

    private static Object create(Class<?> type) throws Exception {
        var constructor = type.getDeclaredConstructor();
        constructor.setAccessible(true);
        return constructor.newInstance();
    }

    /** A new message; records are null in some, which cannot be written so. */
    private static Object writable(Class<?> type) throws Exception {
        Object message = create(type);
        for (Field field : type.getDeclaredFields()) {
            if (!BaseRecords.class.isAssignableFrom(field.getType())) continue;
            field.setAccessible(true);
            field.set(message, MemoryRecords.EMPTY);
        }
        return message;
    }

    private static Class<?> elementType(Field field) {
        for (java.lang.reflect.Type list : new java.lang.reflect.Type[] {field.getGenericType(), field.getType().getGenericSuperclass()}) {
            if (list instanceof ParameterizedType of && of.getActualTypeArguments()[0] instanceof Class<?> element) return element;
        }
        return null;
    }

    private static Throwable write(Object message, int version) {
        try {
            ObjectSerializationCache cache = new ObjectSerializationCache();
            ((Message) message).addSize(new MessageSizeAccumulator(), cache, (short) version);
            SPACE.clear();
            ((Message) message).write(new ByteBufferAccessor(SPACE), cache, (short) version);
            return null;
        } catch (RuntimeException refused) {
            return refused;
        }
    }

    /** The versions that can write it as null. */
    private int[] nulls(Class<?> type, Field field, int since, int until) throws Exception {
        if (field.getType().isPrimitive()) return null;
        int first = -1, last = -1;
        for (int version = since; version <= until; version++) {
            Object message = writable(type);
            field.set(message, null);
            Throwable refused = write(message, version);
            if (refused == null) {
                if (first < 0) first = version;
                last = version;
            } else if (!(refused instanceof NullPointerException)) {
                throw new IllegalStateException(type + " " + field.getName() + " " + version, refused);
            }
        }
        return first < 0 ? null : new int[] {first, last};
    }

    private boolean isIgnorable(Class<?> type, Field field, Wire[] wire, Schema[] parent) throws Exception {
        for (int version = oldest; version <= newest; version++) {
            if (wire[version] != null || parent[version] == null) continue;
            Object message = writable(type);
            field.set(message, other(field.getType(), elementType(field), field.get(message)));
            Throwable refused = write(message, version);
            if (refused == null) return true;
            if (refused instanceof UnsupportedVersionException && refused.getMessage().contains("non-default")) return false;
            throw new IllegalStateException(type + " " + field.getName() + " " + version, refused);
        }
        return false;
    }

    /** A value that is not the default. */
    @SuppressWarnings("unchecked")
    private static Object other(Class<?> type, Class<?> element, Object than) throws Exception {
        if (type == boolean.class) return !(boolean) than;
        if (type == byte.class) return (byte) ((byte) than + 1);
        if (type == short.class) return (short) ((short) than + 1);
        if (type == int.class) return (int) than + 1;
        if (type == long.class) return (long) than + 1;
        if (type == double.class) return (double) than + 1;
        if (type == Uuid.class) return new Uuid(1, 2);
        if (type == String.class) return "other";
        if (type == byte[].class) return new byte[] {1};
        if (type == ByteBuffer.class) return ByteBuffer.wrap(new byte[] {1});
        if (BaseRecords.class.isAssignableFrom(type)) return MemoryRecords.readableRecords(ByteBuffer.wrap(new byte[] {1}));
        if (Collection.class.isAssignableFrom(type)) {
            Collection<Object> list = type == List.class ? new ArrayList<>() : (Collection<Object>) create(type);
            list.add(element == String.class ? "other" : element == Integer.class ? 1 : element == Long.class ? 1L
                : element == Short.class ? (short) 1 : element == Byte.class ? (byte) 1 : element == Uuid.class ? new Uuid(1, 2) : create(element));
            return list;
        }
        Object message = create(type);
        for (Field field : type.getDeclaredFields()) {
            if (Modifier.isStatic(field.getModifiers()) || field.getName().startsWith("_")) continue;
            field.setAccessible(true);
            field.set(message, other(field.getType(), elementType(field), field.get(message)));
            return message;
        }
        throw new IllegalStateException("no other " + type);
    }

    /** The default, where it is not null for what may be null, and 0, false or empty for the rest. */
    private static String byDefault(Class<?> type, Field field, boolean maybeNull) throws Exception {
        Object value = field.get(create(type));
        if (maybeNull) return value == null ? null : "empty";
        if (value instanceof Boolean yes) return yes ? "true" : null;
        if (value instanceof Number number) return number.doubleValue() == 0 ? null : value.toString();
        return null;
    }
}
