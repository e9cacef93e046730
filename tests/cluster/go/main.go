// Writes and reads records with Confluent's Go client, as the other side of Troupe's tests.
//
//	confluent-go write FORMAT BROKERS REGISTRY TOPIC [MESSAGE...]
//	confluent-go read FORMAT BROKERS REGISTRY TOPIC COUNT
//
// FORMAT is protobuf, json or avro. In Protobuf, it writes one record of each MESSAGE of shop.proto, with the ids 1, 2
// and so on. In the other formats, it writes one Order. It prints one line for each record that it reads.
package main

import (
	"context"
	_ "embed"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/genproto/googleapis/type/money"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

const patience = 60 * time.Second

// The default first asks for the topic's associations, which Apicurio does not have.
const byTopic = serde.TopicNameStrategyType

//go:embed shop.proto
var shopProto string

// Order is the value in JSON and in Avro. The serializers derive its schemas.
type Order struct {
	ID   int64  `json:"id" avro:"id"`
	Note string `json:"note" avro:"note"`
}

func main() {
	command, format, brokers, url, topic := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	registry := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))

	if command == "write" {
		write(brokers, topic, serializer(format, registry), values(format, os.Args[6:]))
		return
	}

	count := must(strconv.Atoi(os.Args[6]))
	for _, value := range read(brokers, topic, count) {
		fmt.Println(describe(format, registry, topic, value))
	}
}

func serializer(format string, registry schemaregistry.Client) serde.Serializer {
	switch format {
	case "protobuf":
		config := protobuf.NewSerializerConfig()
		config.SubjectNameStrategyType = byTopic
		return must(protobuf.NewSerializer(registry, serde.ValueSerde, config))
	case "json":
		config := jsonschema.NewSerializerConfig()
		config.SubjectNameStrategyType = byTopic
		return must(jsonschema.NewSerializer(registry, serde.ValueSerde, config))
	default:
		config := avrov2.NewSerializerConfig()
		config.SubjectNameStrategyType = byTopic
		return must(avrov2.NewSerializer(registry, serde.ValueSerde, config))
	}
}

func values(format string, messageNames []string) []any {
	if format != "protobuf" {
		return []any{&Order{ID: 1, Note: "Zoë"}}
	}

	var messages []any
	for index, name := range messageNames {
		message := newMessage(name)
		check(protojson.Unmarshal(fmt.Appendf(nil, `{"id": %d}`, index+1), message))

		if total := message.Descriptor().Fields().ByName("total"); total != nil {
			amount := &money.Money{CurrencyCode: "EUR", Units: 3}
			message.Set(total, protoreflect.ValueOfMessage(amount.ProtoReflect()))
		}
		messages = append(messages, message)
	}
	return messages
}

// describe decodes a value. In Protobuf, the deserializer chooses the type by the indexes.
func describe(format string, registry schemaregistry.Client, topic string, value []byte) string {
	var order Order

	switch format {
	case "protobuf":
		config := protobuf.NewDeserializerConfig()
		config.SubjectNameStrategyType = byTopic
		reader := must(protobuf.NewDeserializer(registry, serde.ValueSerde, config))
		reader.MessageFactory = func(_ string, name string) (any, error) { return newMessage(name), nil }

		message := must(reader.Deserialize(topic, value)).(proto.Message).ProtoReflect()
		id := message.Get(message.Descriptor().Fields().ByNumber(1))
		return fmt.Sprintf("%s %v", message.Descriptor().FullName(), id)
	case "json":
		config := jsonschema.NewDeserializerConfig()
		config.SubjectNameStrategyType = byTopic
		config.EnableValidation = true
		reader := must(jsonschema.NewDeserializer(registry, serde.ValueSerde, config))
		check(reader.DeserializeInto(topic, value, &order))
	default:
		config := avrov2.NewDeserializerConfig()
		config.SubjectNameStrategyType = byTopic
		reader := must(avrov2.NewDeserializer(registry, serde.ValueSerde, config))
		check(reader.DeserializeInto(topic, value, &order))
	}
	return fmt.Sprintf("%d %s", order.ID, order.Note)
}

// newMessage compiles shop.proto, which gives the descriptors that generated code would have.
func newMessage(fullName string) *dynamicpb.Message {
	source := protocompile.SourceAccessorFromMap(map[string]string{"shop.proto": shopProto})
	linked := protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		file, err := protoregistry.GlobalFiles.FindFileByPath(path)
		return protocompile.SearchResult{Desc: file}, err
	})

	resolver := protocompile.CompositeResolver{&protocompile.SourceResolver{Accessor: source}, linked}
	compiler := protocompile.Compiler{Resolver: resolver}
	files := must(compiler.Compile(context.Background(), "shop.proto"))

	descriptor := files[0].FindDescriptorByName(protoreflect.FullName(fullName))
	return dynamicpb.NewMessage(descriptor.(protoreflect.MessageDescriptor))
}

func write(brokers, topic string, writer serde.Serializer, values []any) {
	producer := must(kafka.NewProducer(&kafka.ConfigMap{"bootstrap.servers": brokers}))
	defer producer.Close()

	reports := make(chan kafka.Event)
	for _, value := range values {
		record := kafka.Message{
			TopicPartition: kafka.TopicPartition{Topic: &topic},
			Value:          must(writer.Serialize(topic, value)),
		}
		check(producer.Produce(&record, reports))
		check((<-reports).(*kafka.Message).TopicPartition.Error)
	}
}

func read(brokers, topic string, count int) [][]byte {
	consumer := must(kafka.NewConsumer(&kafka.ConfigMap{"bootstrap.servers": brokers, "group.id": "go-" + topic}))
	check(consumer.Assign([]kafka.TopicPartition{{Topic: &topic, Offset: kafka.OffsetBeginning}}))

	var values [][]byte
	for range count {
		values = append(values, must(consumer.ReadMessage(patience)).Value)
	}

	check(consumer.Close())
	return values
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
