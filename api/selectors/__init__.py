"""Label selectors and field selectors.

`labels` evaluates label selectors, `grammar` parses their text form, and `fields` implements field
selectors. The syntax of label keys and values is in `api.values.names`.

Pure package: no I/O, clock or randomness.
"""

from holdfast.api.selectors.fields import FieldSelector, parse_fields
from holdfast.api.selectors.grammar import parse_labels
from holdfast.api.selectors.labels import (
    EVERYTHING,
    NOTHING,
    LabelSelector,
    Operator,
    Requirement,
    as_message,
    from_message,
    of_labels,
)

__all__ = [
    "EVERYTHING",
    "NOTHING",
    "FieldSelector",
    "LabelSelector",
    "Operator",
    "Requirement",
    "as_message",
    "from_message",
    "of_labels",
    "parse_fields",
    "parse_labels",
]
