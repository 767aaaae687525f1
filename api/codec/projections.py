"""Message types that parse only some fields of another type, which is several times faster.

A projection has the same wire format as its original. The fields that it omits are unknown fields
to it, so serializing it keeps them, and `DiscardUnknownFields` drops them all in one call.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

Layout: TypeAlias = Mapping[str, "Layout | None"]
"""The fields to parse. A message has a layout of its own, or None to leave it serialized."""


def projection(message_type: Any, layout: Layout) -> Any:
    """Return a new message type that has only these fields of `message_type`."""
    file, pool = FileDescriptorProto(name="projection.proto"), DescriptorPool()
    name = _declare(file, message_type.DESCRIPTOR, layout)
    pool.AddSerializedFile(file.SerializeToString())
    return GetMessageClass(pool.FindMessageTypeByName(name))


def all_fields(message_type: Any) -> Layout:
    """Return the layout that has every field, and leaves the messages among them serialized."""
    return dict.fromkeys(message_type.DESCRIPTOR.fields_by_name)


def _declare(file: FileDescriptorProto, descriptor: Any, layout: Layout) -> str:
    """Add a type and those of its fields to the file, and return its name."""
    message = file.message_type.add(name=f"{descriptor.name}{len(file.message_type)}")
    for name, inner in layout.items():
        original = descriptor.fields_by_name[name]
        field = message.field.add(name=name, number=original.number, type=original.type)
        field.label = field.LABEL_REPEATED if original.is_repeated else field.LABEL_OPTIONAL
        if inner is not None:
            field.type_name = f".{_declare(file, original.message_type, inner)}"
        elif original.message_type is not None:
            field.type = field.TYPE_BYTES
    return message.name
