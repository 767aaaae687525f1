"""The `describe` output for kinds that have no dedicated layout: the JSON as labels and values.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from typing import Any

from holdfast.api import codec
from holdfast.api.describe import parts
from holdfast.api.describe.configuration import configuration_fields
from holdfast.api.describe.layout import DescribeBlock, Fields, Value
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.describe.rollouts import rollout_fields

_WORD_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_SHOWN_ABOVE = ("metadata", "apiVersion", "kind")  # top-level fields that are not listed in full


def describe_object(message: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe any object by its metadata, its other fields and its events."""
    tree = codec.to_json(message)
    return [
        *parts.metadata_fields(message),
        ("CreationTimestamp", parts.format_time(message.metadata.creationTimestamp)),
        *configuration_fields(message),
        *((_label(k), _value(v)) for k, v in tree.items() if k not in _SHOWN_ABOVE),
        *rollout_fields(message),
        ("Events", parts.events_table(related.events, now)),
    ]


def _label(key: str) -> str:
    """Turn "leaseDurationSeconds" into "Lease Duration Seconds"."""
    words = _WORD_BOUNDARY.sub(" ", key)
    return words[:1].upper() + words[1:]


def _value(value: Any) -> Value:
    if isinstance(value, dict):
        return DescribeBlock([(_label(key), _value(item)) for key, item in value.items()])
    if isinstance(value, list):
        if any(isinstance(item, dict | list) for item in value):
            return DescribeBlock([(str(number), _value(item)) for number, item in enumerate(value)])
        return [str(item) for item in value]
    return value if isinstance(value, str) else json.dumps(value)
