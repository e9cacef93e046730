"""Writes and reads records with Confluent's serializers.

    confluent_client.py COMMAND BOOTSTRAP_SERVERS REGISTRY_URL TOPIC

orders   Writes three versions of a schema, the last with a reference, and a tombstone.
interop  Writes the datum of Apache Avro's interoperability tests.
headers  Writes a JSON and a Protobuf value whose schema GUIDs are in headers.
read     Prints the key and the value of each record of partition 0, as Python literals.
"""

import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from importlib.resources import files
from typing import Any
from uuid import UUID

from avro.test.gen_interop_data import DATUM
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.wrappers_pb2 import StringValue

Serializer = Callable[[Any, SerializationContext], bytes | None]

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

    def read(self) -> None:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({"bootstrap.servers": self.servers, **settings})
        consumer.assign([TopicPartition(self.topic, 0, 0)])
        avro = AvroDeserializer(self.registry, conf=BY_TOPIC)
        while (message := consumer.poll(50)) is not None and not message.error():
            key = avro(message.key(), SerializationContext(self.topic, MessageField.KEY))
            value = avro(message.value(), SerializationContext(self.topic, MessageField.VALUE))
            print(ascii(key), ascii(value))
        consumer.close()


if __name__ == "__main__":
    getattr(Client(*sys.argv[2:]), sys.argv[1])()
