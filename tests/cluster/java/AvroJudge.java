import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.LongNode;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.format.DateTimeFormatter;
import java.time.temporal.ChronoUnit;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.SplittableRandom;
import java.util.TreeSet;
import java.util.UUID;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.avro.AvroTypeException;
import org.apache.avro.Conversions;
import org.apache.avro.LogicalTypes;
import org.apache.avro.NameValidator;
import org.apache.avro.Resolver;
import org.apache.avro.Schema;
import org.apache.avro.SchemaParseException;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericFixed;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.Utf8;
import org.apache.avro.util.internal.Accessor;

/**
 * Java Avro as Confluent's client uses it. Answers each line of JSON with {"Ok": answer} or {"Err": text}.
 *
 * <p>{"writer": texts, "seed": number} asks for the bytes of a random value. {"writer": texts, "reader": texts or null,
 * "data": bytes} asks for the value of the bytes. The texts are a schema's references, and then the schema. The forms of
 * the answers are in tests/integration/avro_judge/java.rs.
 */
public class AvroJudge {
    /** The flaw of a decimal default that exceeds its precision. Both sides read such a number, and neither writes it. */
    private static final String EXCESS_DIGITS = "ExcessDigits";

    /** Replaced with the writer's schema, because it caches readers and defaults. */
    private static GenericData model;
    private static JsonNode writerTexts;
    private static Schema writerSchema;

    @SuppressWarnings("deprecation") // these switches have no replacement outside the parser
    public static void main(String[] arguments) throws IOException {
        // to apply an alias, Java rebuilds the writer's schema, and would refuse what the parser has accepted
        Schema.setNameValidator(NameValidator.NO_VALIDATION);
        Schema.setValidateDefaults(false);
        var json = new ObjectMapper();
        var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var out = new PrintStream(System.out, true, UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            JsonNode request = json.readTree(line);
            Object answer;
            try {
                answer = Map.of("Ok", request.has("seed") ? write(request) : read(request));
            } catch (IOException | RuntimeException | StackOverflowError error) {
                answer = Map.of("Err", error.toString());
            }
            out.println(json.writeValueAsString(answer));
        }
    }

    /** The requests of one case share their writer's schema. */
    private static Schema writer(JsonNode texts) {
        if (!texts.equals(writerTexts)) {
            writerSchema = parse(texts);
            writerTexts = texts;
            model = new GenericData();
        }
        return writerSchema;
    }

    private static Schema parse(JsonNode texts) {
        var parser = new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false);
        Schema schema = null;
        for (JsonNode text : texts) {
            schema = parser.parse(text.textValue());
        }
        validateNames(schema, new HashSet<>());
        return schema;
    }

    /** Checks names, but neither namespaces nor aliases. */
    private static void validateNames(Schema schema, Set<String> seen) {
        switch (schema.getType()) {
            case ARRAY -> validateNames(schema.getElementType(), seen);
            case MAP -> validateNames(schema.getValueType(), seen);
            case UNION -> schema.getTypes().forEach(branch -> validateNames(branch, seen));
            default -> validateName(schema.getName());
        }
        if (schema.getType() == Schema.Type.ENUM) {
            schema.getEnumSymbols().forEach(AvroJudge::validateName);
        } else if (isRecord(schema) && seen.add(schema.getFullName())) {
            for (Schema.Field field : schema.getFields()) {
                validateName(field.name());
                validateNames(field.schema(), seen);
            }
        }
    }

    private static void validateName(String name) {
        if (!NameValidator.UTF_VALIDATOR.validate(name).isOK()) {
            throw new SchemaParseException("invalid name " + name);
        }
    }

    private static Object write(JsonNode request) throws IOException {
        Schema schema = writer(request.get("writer"));
        // the first numbers of Random are alike for adjacent seeds
        var random = new Random(new SplittableRandom(request.get("seed").longValue()).nextLong());
        Object value = new Values(random).of(schema, 0);
        if (schema.getType() == Schema.Type.BYTES) {
            return numbers(bytes(value));
        }
        var out = new ByteArrayOutputStream();
        var factory = new EncoderFactory().configureBlockSize(64);
        var encoder = random.nextInt(3) == 0 ? factory.blockingBinaryEncoder(out, null) : factory.binaryEncoder(out, null);
        new GenericDatumWriter<>(schema, model).write(value, encoder);
        encoder.flush();
        if (random.nextInt(200) == 0) {
            out.write(0);
        }
        return numbers(out.toByteArray());
    }

    @SuppressWarnings("unchecked") // createDatumReader returns a raw type
    private static Object read(JsonNode request) throws IOException {
        Schema writer = writer(request.get("writer"));
        var data = new ByteArrayOutputStream();
        if (writer.getType() == Schema.Type.BYTES) {
            EncoderFactory.get().directBinaryEncoder(data, null).writeLong(request.get("data").size());
        }
        request.get("data").forEach(number -> data.write(number.intValue()));
        var differences = new TreeSet<String>();
        var decoder = DecoderFactory.get().binaryDecoder(data.toByteArray(), null);
        Object value = model.createDatumReader(writer).read(null, decoder);
        if (!decoder.isEnd()) {
            differences.add("TrailingBytes");
        }
        Schema reader = writer;
        if (request.hasNonNull("reader")) {
            reader = parse(request.get("reader"));
            decoder = DecoderFactory.get().binaryDecoder(data.toByteArray(), null);
            Object resolved = model.createDatumReader(writer, reader).read(null, decoder);
            value = new Review(differences).of(Resolver.resolve(writer, reader, model), writer, value, resolved);
        }
        return Map.of("value", new Description(differences).of(reader, value), "differences", differences);
    }

    /** Makes random values, with many at the edges of their types. */
    private record Values(Random random) {
        private static final int MAX_DEPTH = 7;
        private static final long[] INTEGERS = {
            0, -1, 63, 64, -65, 255, 86_399_999, 16_777_217, Integer.MIN_VALUE, Integer.MAX_VALUE, (1L << 53) + 1,
            (1L << 60) + (1L << 36) + 1, 1_700_000_000_000L, 253_402_300_799_999L, -62_135_596_800_000L, 2_932_896,
            Long.MIN_VALUE, Long.MAX_VALUE,
        };
        private static final double[] REALS = {
            0.0, -0.0, 0.1, Double.NaN, Double.POSITIVE_INFINITY, Double.NEGATIVE_INFINITY, Double.MIN_VALUE,
            Double.MAX_VALUE, Float.MIN_VALUE, Float.MAX_VALUE,
        };
        private static final List<String> TEXTS =
            List.of("", "a", "null", "12.50", "OPEN", "gr\u00f6\u00dfe", "\ud83e\udd80\0\n", "long ".repeat(30));

        Object of(Schema schema, int depth) {
            return switch (schema.getType()) {
                case NULL -> null;
                case BOOLEAN -> random.nextBoolean();
                case INT -> (int) integer();
                case LONG -> integer();
                case FLOAT -> (float) real();
                case DOUBLE -> real();
                case STRING -> string(schema);
                case BYTES, FIXED -> binary(schema);
                case ENUM -> model.createEnum(pick(schema.getEnumSymbols()), schema);
                case UNION -> depth > MAX_DEPTH && schema.isNullable() ? null : of(pick(schema.getTypes()), depth + 1);
                case ARRAY -> items(depth).mapToObj(index -> of(schema.getElementType(), depth + 2)).toList();
                case MAP -> {
                    var map = new HashMap<String, Object>();
                    items(depth).forEach(index -> map.put(pick(TEXTS), of(schema.getValueType(), depth + 2)));
                    yield map;
                }
                case RECORD -> {
                    var record = new GenericData.Record(schema);
                    for (Schema.Field field : schema.getFields()) {
                        boolean isDefault = random.nextBoolean() && hasExactDefault(field);
                        record.put(field.pos(), isDefault ? model.getDefaultValue(field) : of(field.schema(), depth + 1));
                    }
                    yield record;
                }
            };
        }

        private IntStream items(int depth) {
            return IntStream.range(0, depth > MAX_DEPTH ? 0 : random.nextInt(4));
        }

        private <T> T pick(List<T> all) {
            return all.get(random.nextInt(all.size()));
        }

        private long integer() {
            return random.nextInt(3) == 0 ? INTEGERS[random.nextInt(INTEGERS.length)] : random.nextLong() >> random.nextInt(64);
        }

        private double real() {
            return random.nextBoolean() ? REALS[random.nextInt(REALS.length)] : random.nextGaussian() * integer();
        }

        private CharSequence string(Schema schema) {
            if (kind(schema).equals("uuid") && random.nextInt(8) > 0) {
                return new UUID(random.nextLong(), random.nextLong()).toString();
            }
            return random.nextInt(200) == 0 ? new Utf8(new byte[] {'a', -1}) : pick(TEXTS);
        }

        private Object binary(Schema schema) {
            if (schema.getLogicalType() instanceof LogicalTypes.Decimal type) {
                return fromDecimal(schema, new BigDecimal(unscaled(type.getPrecision()), type.getScale()));
            }
            if (kind(schema).equals("big-decimal")) {
                var number = new BigDecimal(unscaled(45), random.nextInt(-5, 50));
                return new Conversions.BigDecimalConversion().toBytes(number, schema, schema.getLogicalType());
            }
            boolean isFixed = schema.getType() == Schema.Type.FIXED;
            byte[] bytes = new byte[isFixed ? schema.getFixedSize() : random.nextInt(20)];
            random.nextBytes(bytes);
            if (isFixed) {
                return new GenericData.Fixed(schema, bytes);
            }
            return ByteBuffer.wrap(random.nextBoolean() ? bytes : pick(TEXTS).getBytes(UTF_8));
        }

        private BigInteger unscaled(int digits) {
            BigInteger limit = BigInteger.TEN.pow(digits);
            BigInteger size = switch (random.nextInt(5)) {
                case 0 -> limit.subtract(BigInteger.ONE);
                case 1 -> BigInteger.TEN.pow(random.nextInt(digits));
                case 2 -> BigInteger.TWO.pow(8 * random.nextInt(17) + 7);
                default -> new BigInteger(random.nextInt(4 * digits), random);
            };
            return random.nextBoolean() ? size.mod(limit) : size.mod(limit).negate();
        }
    }

    /** Follows Java's resolution of a value, and notes where it has changed the value's meaning. */
    private record Review(Set<String> differences) {
        /** Returns `read`, with each decimal at the amount that was written. `writer` has no aliases applied. */
        Object of(Resolver.Action action, Schema writer, Object written, Object read) {
            Schema reader = action.reader;
            boolean isOneOfSeveral = false;
            if (action instanceof Resolver.WriterUnion union) {
                int index = model.resolveUnion(writer, written);
                isOneOfSeveral = records(writer).size() > 1;
                action = union.actions[index];
                writer = writer.getTypes().get(index);
            }
            if (action instanceof Resolver.ReaderUnion union) {
                action = union.actualAction;
            }
            if (reader.isUnion() && isRecord(writer) && (isOneOfSeveral || records(reader).size() > 1)) {
                branch(writer, action.writer, records(reader), action.reader);
            }
            if (action instanceof Resolver.RecordAdjust record) {
                return fields(record, (GenericRecord) written, (GenericRecord) read);
            }
            if (action instanceof Resolver.Container container) {
                return items(container.elementAction, writer, written, read);
            }
            return leaf(writer, action.reader, written, read);
        }

        private static List<Schema> records(Schema union) {
            return union.getTypes().stream().filter(AvroJudge::isRecord).toList();
        }

        private void branch(Schema written, Schema aliased, List<Schema> records, Schema chosen) {
            var named = records.stream().filter(it -> it.getFullName().equals(aliased.getFullName())).toList();
            if (named.isEmpty()) {
                named = records.stream().filter(it -> it.getName().equals(written.getName())).toList();
            }
            if (named.size() != 1) {
                differences.add("UnnamedRecord");
            } else if (!named.get(0).getFullName().equals(chosen.getFullName())) {
                differences.add("WrongBranch");
            }
        }

        private Object fields(Resolver.RecordAdjust action, GenericRecord written, GenericRecord read) {
            for (Schema.Field field : action.reader.getFields()) {
                Schema.Field source = action.writer.getField(field.name());
                boolean isWritten = Stream.concat(Stream.of(field.name()), field.aliases().stream())
                    .anyMatch(name -> written.getSchema().getField(name) != null);
                if (source != null) {
                    int at = source.pos();
                    Schema type = written.getSchema().getFields().get(at).schema();
                    read.put(field.pos(), of(action.fieldActions[at], type, written.get(at), read.get(field.pos())));
                } else if (isWritten && !action.writer.getFullName().equals(action.reader.getFullName())) {
                    differences.add("IgnoredAlias");
                } else {
                    flaws(field).filter(flaw -> !flaw.equals(EXCESS_DIGITS)).forEach(differences::add);
                }
            }
            return read;
        }

        private Object items(Resolver.Action action, Schema writer, Object written, Object read) {
            if (written instanceof List<?> items) {
                return IntStream.range(0, items.size())
                    .mapToObj(at -> of(action, writer.getElementType(), items.get(at), ((List<?>) read).get(at)))
                    .toList();
            }
            Map<String, Object> sources = entries(written);
            Map<String, Object> map = entries(read);
            map.replaceAll((key, value) -> of(action, writer.getValueType(), sources.get(key), value));
            return map;
        }

        private Object leaf(Schema writer, Schema reader, Object written, Object read) {
            // an invalid decimal has no scale to convert from
            boolean areDecimals = "decimal".equals(writer.getProp("logicalType")) && kind(reader).equals("decimal");
            if (!areDecimals && (writer.getLogicalType() == null || reader.getLogicalType() == null)) {
                return read;
            }
            if (!kind(writer).equals(kind(reader))) {
                differences.add("ChangedLogicalType");
            } else if (areDecimals && !writer.getLogicalType().equals(reader.getLogicalType())) {
                try {
                    return fromDecimal(reader, toDecimal(writer, written));
                } catch (AvroTypeException error) {
                    differences.add("DecimalDoesNotFit");
                }
            }
            return read;
        }
    }

    /** Describes a value with its types and its text forms. */
    private record Description(Set<String> differences) {
        Object of(Schema schema, Object value) {
            return switch (schema.getType()) {
                case NULL -> "Null";
                case BOOLEAN -> Map.of("Boolean", value);
                case INT, LONG -> tagged("Integer", kind(schema), value, time(kind(schema), ((Number) value).longValue()));
                case FLOAT -> Map.of("Float", Float.floatToIntBits((Float) value));
                case DOUBLE -> Map.of("Double", Double.doubleToLongBits((Double) value));
                case STRING -> string(schema, value);
                case BYTES, FIXED -> binary(schema, value);
                case ENUM -> tagged("Enum", schema.getEnumSymbols(), schema.getEnumOrdinal(value.toString()));
                case ARRAY -> Map.of("Array", ((List<?>) value).stream().map(it -> of(schema.getElementType(), it)).toList());
                case MAP -> {
                    Map<String, Object> map = entries(value);
                    map.replaceAll((key, it) -> of(schema.getValueType(), it));
                    yield Map.of("Map", map);
                }
                case UNION -> {
                    int index = model.resolveUnion(schema, value);
                    var names = schema.getTypes().stream().map(Schema::getFullName).toList();
                    yield tagged("Union", names, index, of(schema.getTypes().get(index), value));
                }
                case RECORD -> {
                    var fields = schema.getFields().stream().map(it -> field(it, ((GenericRecord) value).get(it.pos())));
                    yield tagged("Record", schema.getName(), fields.toList());
                }
            };
        }

        private static Object tagged(String tag, Object... parts) {
            return Map.of(tag, Arrays.asList(parts));
        }

        private Object field(Schema.Field field, Object value) {
            boolean isDefault = hasExactDefault(field)
                && Arrays.equals(encoded(field.schema(), value), encoded(field.schema(), model.getDefaultValue(field)));
            return Map.of("name", field.name(), "value", of(field.schema(), value), "is_default", isDefault);
        }

        private static byte[] encoded(Schema schema, Object value) {
            var out = new ByteArrayOutputStream();
            try {
                new GenericDatumWriter<>(schema, model).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
            return out.toByteArray();
        }

        private Object string(Schema schema, Object value) {
            String text = value.toString();
            if (text.contains("\ufffd")) {
                differences.add("InvalidUtf8");
            }
            boolean isUuid = kind(schema).equals("uuid") && text.length() == 36;
            return isUuid ? Map.of("Uuid", UUID.fromString(text).toString()) : Map.of("String", text);
        }

        private static Object binary(Schema schema, Object value) {
            return switch (kind(schema)) {
                case "decimal" -> {
                    BigDecimal number = toDecimal(schema, value);
                    byte[] unscaled = value instanceof GenericFixed ? bytes(value) : number.unscaledValue().toByteArray();
                    yield tagged("Decimal", numbers(unscaled), number.toPlainString());
                }
                case "big-decimal" -> Map.of("BigDecimal", toBigDecimal(schema, value).toPlainString());
                case "uuid" -> Map.of("Uuid", new Conversions.UUIDConversion().fromFixed((GenericFixed) value, schema, null));
                case "duration" -> Map.of("Duration", numbers(bytes(value)));
                case "fixed" -> Map.of("Fixed", numbers(bytes(value)));
                default -> Map.of("Bytes", numbers(bytes(value)));
            };
        }

        /** The ISO 8601 text of a date or a time. Null for other numbers, and outside the years -9999 to 9999. */
        private static String time(String kind, long number) {
            if (kind.equals("int") || kind.equals("long")) {
                return null;
            }
            ChronoUnit unit = switch (kind.substring(kind.lastIndexOf('-') + 1)) {
                case "millis" -> ChronoUnit.MILLIS;
                case "micros" -> ChronoUnit.MICROS;
                case "nanos" -> ChronoUnit.NANOS;
                default -> ChronoUnit.DAYS;
            };
            LocalDateTime time = LocalDate.EPOCH.atStartOfDay().plus(Duration.of(number, unit));
            if (Math.abs(time.getYear()) > 9999) {
                return null;
            }
            // ISO 8601 leaves the width of a signed year open
            String date = DateTimeFormatter.ofPattern(time.getYear() < 0 ? "uuuuuu-MM-dd" : "uuuu-MM-dd").format(time);
            String clock = DateTimeFormatter.ISO_LOCAL_TIME.format(time);
            return switch (kind.split("-")[0]) {
                case "date" -> date;
                case "time" -> time.toLocalDate().equals(LocalDate.EPOCH) ? clock : null;
                case "local" -> date + "T" + clock;
                default -> date + "T" + clock + "Z";
            };
        }
    }

    /** Whether Java can use the field's default without truncating, padding or replacing any part of it. */
    private static boolean hasExactDefault(Schema.Field field) {
        try {
            return field.hasDefaultValue() && flaws(field).findAny().isEmpty();
        } catch (RuntimeException | StackOverflowError invalid) {
            return false;
        }
    }

    private static Stream<String> flaws(Schema.Field field) {
        return flaws(field.schema(), Accessor.defaultValue(field), model.getDefaultValue(field));
    }

    /** The differences between a default and the value that Java has made of it. */
    private static Stream<String> flaws(Schema schema, JsonNode json, Object value) {
        boolean isExact = switch (schema.getType()) {
            case INT, LONG -> json.decimalValue().compareTo(new BigDecimal(value.toString())) == 0;
            case BYTES, FIXED -> json.textValue().equals(new String(bytes(value), ISO_8859_1));
            case ARRAY -> json.isArray();
            case MAP, RECORD -> json.isObject();
            default -> true;
        };
        if (!isExact) {
            return Stream.of("InexactDefault");
        }
        if (schema.getLogicalType() instanceof LogicalTypes.Decimal type
            && toDecimal(schema, value).precision() > type.getPrecision()) {
            return Stream.of(EXCESS_DIGITS);
        }
        if (kind(schema).equals("big-decimal")) {
            // throws if the default's bytes are no number
            toBigDecimal(schema, value);
        }
        return switch (schema.getType()) {
            case ARRAY -> IntStream.range(0, json.size()).boxed()
                .flatMap(at -> flaws(schema.getElementType(), json.get(at), ((List<?>) value).get(at)));
            case MAP -> entries(value).entrySet().stream()
                .flatMap(entry -> flaws(schema.getValueType(), json.get(entry.getKey()), entry.getValue()));
            case RECORD -> schema.getFields().stream().flatMap(field -> json.has(field.name())
                ? flaws(field.schema(), json.get(field.name()), ((GenericRecord) value).get(field.pos()))
                : flaws(field));
            case UNION -> {
                Schema chosen = schema.getTypes().get(model.resolveUnion(schema, value));
                // Java uses 2.0 as an integer, although it calls that default invalid
                JsonNode plain = json.canConvertToExactIntegral() ? LongNode.valueOf(json.longValue()) : json;
                boolean fitsAnother = schema.getTypes().stream().anyMatch(it -> it != chosen && it.isValidDefault(plain));
                yield flaws(chosen, json, value).map(flaw -> fitsAnother && flaw.equals("InexactDefault") ? "WrongBranch" : flaw);
            }
            default -> Stream.empty();
        };
    }

    /** The name of the logical type if that is valid, and otherwise the name of the type. */
    private static String kind(Schema schema) {
        return schema.getLogicalType() == null ? schema.getType().getName() : schema.getLogicalType().getName();
    }

    private static boolean isRecord(Schema schema) {
        return schema.getType() == Schema.Type.RECORD;
    }

    private static BigDecimal toDecimal(Schema schema, Object value) {
        return new Conversions.DecimalConversion().fromBytes(ByteBuffer.wrap(bytes(value)), schema, schema.getLogicalType());
    }

    private static BigDecimal toBigDecimal(Schema schema, Object value) {
        return new Conversions.BigDecimalConversion().fromBytes(ByteBuffer.wrap(bytes(value)), schema, schema.getLogicalType());
    }

    private static Object fromDecimal(Schema schema, BigDecimal number) {
        var conversion = new Conversions.DecimalConversion();
        return schema.getType() == Schema.Type.FIXED
            ? conversion.toFixed(number, schema, schema.getLogicalType())
            : conversion.toBytes(number, schema, schema.getLogicalType());
    }

    private static Map<String, Object> entries(Object map) {
        var entries = new HashMap<String, Object>();
        ((Map<?, ?>) map).forEach((key, value) -> entries.put(key.toString(), value));
        return entries;
    }

    private static byte[] bytes(Object value) {
        if (value instanceof ByteBuffer buffer) {
            return Arrays.copyOfRange(buffer.array(), buffer.position(), buffer.limit());
        }
        return ((GenericFixed) value).bytes();
    }

    private static int[] numbers(byte[] bytes) {
        return IntStream.range(0, bytes.length).map(at -> bytes[at] & 0xff).toArray();
    }
}
