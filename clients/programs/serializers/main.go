// Writes or reads one order with the serializers of confluent-kafka-go, or with franz-go's sr.
//
//	serializers confluent|franz URL avro|json|protobuf TOPIC [HEX]
//
// Without HEX it prints the bytes of an order in hexadecimal. With HEX it prints the order in them as JSON.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Order struct {
	Item  string `avro:"item" json:"item"`
	Count int32  `avro:"count" json:"count"`
}

const descriptor = `name: "order.proto" package: "shop" syntax: "proto3" message_type { name: "Order"
	field { name: "item" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
	field { name: "count" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }`

var order = Order{Item: "green tea", Count: 3}

var schemas = map[string]sr.Schema{
	"avro": {Type: sr.TypeAvro, Schema: `{"type":"record","name":"Order","fields":[
		{"name":"item","type":"string"},{"name":"count","type":"int"}]}`},
	"json": {Type: sr.TypeJSON, Schema: `{"type":"object","properties":{
		"item":{"type":"string"},"count":{"type":"integer"}}}`},
	"protobuf": {Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; package shop;
		message Order { string item = 1; int32 count = 2; }`},
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// Returns an empty order of the type that the format's libraries take.
func empty(format string) any {
	if format != "protobuf" {
		return &Order{}
	}
	var described descriptorpb.FileDescriptorProto
	check(prototext.Unmarshal([]byte(descriptor), &described))
	file := must(protodesc.NewFile(&described, nil))
	check(protoregistry.GlobalFiles.RegisterFile(file))
	return dynamicpb.NewMessage(file.Messages().Get(0))
}

func confluent(url, format, topic string, value any, payload []byte) []byte {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))
	var writer serde.Serializer
	var reader serde.Deserializer
	switch format {
	case "avro":
		writer = must(avrov2.NewSerializer(client, serde.ValueSerde, avrov2.NewSerializerConfig()))
		reader = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "json":
		writer = must(jsonschema.NewSerializer(client, serde.ValueSerde, jsonschema.NewSerializerConfig()))
		reader = must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
	default:
		writer = must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		reader = must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	}
	if payload == nil {
		return must(writer.Serialize(topic, value))
	}
	check(reader.DeserializeInto(topic, payload, value))
	return nil
}

// sr has the registry's client and the framing, and leaves the payload to its user.
func franz(url, format, topic string, value any, payload []byte) []byte {
	client, header := must(sr.NewClient(sr.URLs(url))), sr.ConfluentHeader{}
	if payload == nil {
		id := must(client.CreateSchema(context.Background(), topic+"-value", schemas[format])).ID
		switch format {
		case "avro":
			return append(must(header.AppendEncode(nil, id, nil)),
				must(avro.Marshal(avro.MustParse(schemas[format].Schema), value))...)
		case "json":
			return append(must(header.AppendEncode(nil, id, nil)), must(json.Marshal(value))...)
		}
		return append(must(header.AppendEncode(nil, id, []int{0})), must(proto.Marshal(value.(proto.Message)))...)
	}
	id, payload, err := header.DecodeID(payload)
	check(err)
	switch schema := must(client.SchemaByID(context.Background(), id)); schema.Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(avro.MustParse(schema.Schema), payload, value))
	case sr.TypeJSON:
		check(json.Unmarshal(payload, value))
	default:
		_, payload, err = header.DecodeIndex(payload, 1)
		check(err)
		check(proto.Unmarshal(payload, value.(proto.Message)))
	}
	return nil
}

func main() {
	library := map[string]func(string, string, string, any, []byte) []byte{"confluent": confluent, "franz": franz}[os.Args[1]]
	url, format, topic := os.Args[2], os.Args[3], os.Args[4]
	value := empty(format)
	marshal, unmarshal := json.Marshal, json.Unmarshal
	if message, isProtobuf := value.(proto.Message); isProtobuf {
		marshal = func(any) ([]byte, error) { return protojson.Marshal(message) }
		unmarshal = func(text []byte, _ any) error { return protojson.Unmarshal(text, message) }
	}
	if len(os.Args) == 5 {
		check(unmarshal(must(json.Marshal(order)), value))
		fmt.Println(hex.EncodeToString(library(url, format, topic, value, nil)))
		return
	}
	library(url, format, topic, value, must(hex.DecodeString(os.Args[5])))
	fmt.Println(string(must(marshal(value))))
}
