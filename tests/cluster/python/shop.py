"""The Protobuf messages and JSON schemas of the tests. The messages are built without protoc."""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

MONEY_PROTO = """
name: "shop/money.proto" package: "shop" syntax: "proto3"
message_type { name: "Money" field { name: "cents" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL } }
"""

# The entry of the map precedes `Line`, so the indexes of `Line` differ between this descriptor and its text.
EVENTS_PROTO = """
name: "shop/events.proto" package: "shop" syntax: "proto3"
dependency: ["shop/money.proto", "%s"]
enum_type { name: "State" value { name: "OPEN" number: 0 } }
message_type {
  name: "Placed"
  field { name: "id" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
  field { name: "cents" number: 2 type: TYPE_INT64 label: LABEL_OPTIONAL }
  field { name: "tax" number: 3 type: TYPE_MESSAGE type_name: ".shop.Money" label: LABEL_OPTIONAL }
  field { name: "at" number: 4 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" label: LABEL_OPTIONAL }
}
message_type {
  name: "Refunded"
  field { name: "id" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
  field { name: "cents" number: 2 type: TYPE_INT64 label: LABEL_OPTIONAL }
  field { name: "notes" number: 3 type: TYPE_MESSAGE type_name: ".shop.Refunded.NotesEntry" label: LABEL_REPEATED }
  nested_type {
    name: "NotesEntry"
    options { map_entry: true }
    field { name: "key" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }
    field { name: "value" number: 2 type: TYPE_STRING label: LABEL_OPTIONAL }
  }
  nested_type { name: "Line" field { name: "article" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }
}
"""

# Apicurio recognizes a JSON Schema by this member.
DRAFT_7 = {"$schema": "http://json-schema.org/draft-07/schema#"}

MONEY_JSON = {**DRAFT_7, "title": "Money", "type": "object", "properties": {"cents": {"type": "integer"}}}
PLACED_JSON = {
    **DRAFT_7,
    "title": "Placed",
    "type": "object",
    "properties": {"id": {"type": "integer"}, "tax": {"$ref": "money.json"}},
    "required": ["id"],
}
COUNT_JSON = {**DRAFT_7, "title": "Count", "type": "integer"}

POOL = descriptor_pool.Default()
for text in (MONEY_PROTO, EVENTS_PROTO % timestamp_pb2.DESCRIPTOR.name):
    POOL.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())


def message_class(name: str) -> Any:
    return message_factory.GetMessageClass(POOL.FindMessageTypeByName(name))
