"""Writes and reads records with Confluent's serializers.

    confluent_client.py COMMAND BOOTSTRAP_SERVERS REGISTRY_URL TOPIC

orders   Writes three versions of a schema, the last with a reference, and a tombstone.
interop  Writes the datum of Apache Avro's interoperability tests.
headers  Writes a JSON and a Protobuf value whose schema GUIDs are in headers.
read     Prints the key and the value of each record of partition 0, as Python literals.

protobuf       Writes four types of message, with a key and an import, and a tombstone.
read_protobuf  Like read. It prints each message with the type that its indexes name in the registry.
json           Writes values of two schemas, with a key and a reference, and a tombstone.
read_json      Like read. It validates each value against its schema in the registry.
"""

import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from importlib.resources import files
from typing import Any
from uuid import UUID

import shop
from avro.test.gen_interop_data import DATUM
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.empty_pb2 import Empty
from google.protobuf.json_format import MessageToDict
from google.protobuf.wrappers_pb2 import StringValue

Serializer = Callable[[Any, SerializationContext], bytes | None]
Deserializer = Callable[[bytes | None, SerializationContext], object]

# The default strategy asks the registry for associations, which Apicurio does not have.
BY_TOPIC: dict[str, Any] = {"subject.name.strategy.type": "TOPIC"}


def record(name: str, *fields: dict[str, Any]) -> str:
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})


def id_in_header(payload: bytes, context: Any, schema_id: Any) -> bytes:
    """Confluent's own function writes a GUID, which Apicurio does not assign."""
    context.headers.append(("__value_schema_id", schema_id.id_to_bytes()))
    return payload


class Client:
    def __init__(self, servers: str, url: str, topic: str) -> None:
        self.servers = servers
        self.registry = SchemaRegistryClient.new_client({"url": url})
        self.topic = topic

    def avro(self, schema: str | Schema, conf: dict[str, Any] | None = None) -> Serializer:
        serializer: Serializer = AvroSerializer(self.registry, schema, conf=BY_TOPIC | (conf or {}))
        return serializer

    def write(self, *records: tuple[bytes | None, Serializer, object]) -> None:
        producer = Producer({"bootstrap.servers": self.servers})
        for key, serializer, datum in records:
            headers: list[tuple[str, str | bytes | None]] = []
            value = serializer(datum, SerializationContext(self.topic, MessageField.VALUE, headers))
            producer.produce(self.topic, value, key, partition=0, headers=headers)
        if producer.flush(50):
            sys.exit("not all records were written")

    def orders(self) -> None:
        address = Schema(record("Address", {"name": "city", "type": "string"}), "AVRO")
        self.registry.register_schema("shop.Address", address)
        money = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
        state = {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID", "LOST"]}
        first = record("Order", {"name": "id", "type": "int"}, {"name": "client", "type": "string"})
        second: list[dict[str, Any]] = [
            {"name": "id", "type": "long"},
            {"name": "customer", "type": "string", "aliases": ["client"]},
            {"name": "total", "type": ["null", money], "default": None},
            {"name": "state", "type": state, "default": "OPEN"},
        ]
        third = record(
            "Order",
            {"name": "to", "type": ["null", "shop.Address"], "default": None},
            {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}, "default": 0},
            *second,
        )
        referring = Schema(third, "AVRO", [SchemaReference("shop.Address", "shop.Address", 1)])
        keys = self.avro('{"type": "string", "logicalType": "uuid"}')
        key = keys(UUID(int=255), SerializationContext(self.topic, MessageField.KEY))
        paid = {"id": 2, "customer": "Zoë", "total": Decimal("-12.34"), "state": "PAID"}
        at = datetime(2001, 9, 9, 1, 46, 40, tzinfo=UTC)
        lost = paid | {"id": 3, "state": "LOST", "to": {"city": "Oslo"}, "at": at}
        self.write(
            (key, self.avro(first), {"id": 1, "client": "Ann"}),
            (key, self.avro(record("Order", *second)), paid),
            (key, self.avro(referring), lost),
            (None, self.avro(first, {"schema.id.serializer": id_in_header}), {"id": 0, "client": ""}),
            (key, self.avro(first), None),
        )

    def interop(self) -> None:
        self.write((None, self.avro(files("avro").joinpath("interop.avsc").read_text()), DATUM))

    def headers(self) -> None:
        registry = SchemaRegistryClient.new_client({"url": "mock://"})
        conf = BY_TOPIC | {"schema.id.serializer": header_schema_id_serializer}
        self.write(
            (None, JSONSerializer('{"title": "N", "type": "integer"}', registry, conf=conf), 7),
            (None, ProtobufSerializer(StringValue, registry, conf), StringValue(value="seven")),
        )

    def protobuf(self) -> None:
        def with_serializer(name: str, fields: Any, conf: dict[str, Any]) -> tuple[Serializer, object]:
            message = shop.message_class(name)
            return ProtobufSerializer(message, self.registry, BY_TOPIC | conf), message(**fields)

        keys, money = with_serializer("shop.Money", {"cents": 9}, {})
        key = keys(money, SerializationContext(self.topic, MessageField.KEY))
        placed = {"id": 1, "cents": 250, "tax": {"cents": 40}, "at": {"seconds": 1_000_000_000}}
        in_header = {"schema.id.serializer": id_in_header}
        self.write(
            (key, *with_serializer("shop.Placed", placed, {})),
            (key, *with_serializer("shop.Refunded", {"id": 1, "cents": 50, "notes": {"why": "Zoë"}}, {})),
            (key, *with_serializer("shop.Refunded.Line", {"article": "tea"}, {})),
            (None, *with_serializer("shop.Refunded", {"id": 2, "cents": 5}, in_header)),
            (key, keys, None),
        )

    def json(self) -> None:
        self.registry.register_schema("money.json", Schema(json.dumps(shop.MONEY_JSON), "JSON"))
        references = [SchemaReference("money.json", "money.json", 1)]
        schema = Schema(json.dumps(shop.PLACED_JSON), "JSON", references)
        placed = JSONSerializer(schema, self.registry, conf=BY_TOPIC)
        count = JSONSerializer(json.dumps(shop.COUNT_JSON), self.registry, conf=BY_TOPIC)
        key = count(9, SerializationContext(self.topic, MessageField.KEY))
        self.write((None, count, 3), (key, placed, {"id": 1, "tax": {"cents": 40}}), (key, count, None))

    def read_json(self) -> None:
        self.print_records(JSONDeserializer(None, schema_registry_client=self.registry, conf=BY_TOPIC))

    def read_protobuf(self) -> None:
        self.print_records(self.message_by_its_indexes)

    def message_by_its_indexes(self, data: bytes | None, context: SerializationContext) -> object:
        if data is None:
            return None

        # The deserializer finds the writer's type, but does not reveal it.
        names: list[str] = []

        class Revealing(ProtobufDeserializer):
            def _get_message_desc(self, *arguments: Any) -> Any:
                found = super()._get_message_desc(*arguments)
                names.append(found.full_name)
                return found

        Revealing(Empty, BY_TOPIC, self.registry)(data, context)
        message = ProtobufDeserializer(shop.message_class(names[0]), BY_TOPIC, self.registry)(data, context)
        return names[0], MessageToDict(message)

    def read(self) -> None:
        self.print_records(AvroDeserializer(self.registry, conf=BY_TOPIC))

    def print_records(self, deserializer: Deserializer) -> None:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({"bootstrap.servers": self.servers, **settings})
        consumer.assign([TopicPartition(self.topic, 0, 0)])
        while (message := consumer.poll(50)) is not None and not message.error():
            key = deserializer(message.key(), SerializationContext(self.topic, MessageField.KEY))
            value = deserializer(message.value(), SerializationContext(self.topic, MessageField.VALUE))
            print(ascii(key), ascii(value))
        consumer.close()


if __name__ == "__main__":
    getattr(Client(*sys.argv[2:]), sys.argv[1])()
