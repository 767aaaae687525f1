"""Kubernetes' CEL `format` library, which validates strings as DNS labels, UUIDs, dates and so on.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import date
from math import ceil
from typing import ClassVar

from holdfast.api.values import names
from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.functions.networks import url
from holdfast.control.cel.functions.times import timestamp_of
from holdfast.control.cel.types import CelType
from holdfast.control.cel.values import NOTHING, CelOptional, Value, size

library = CelLibrary()


@dataclass(frozen=True, slots=True)
class NamedFormat:
    """A named string format."""

    cel_type: ClassVar[CelType] = CelType("kubernetes.NamedFormat")
    name: str
    check: Callable[[str], str]
    """Returns the validation error for a string, or "" if it is valid."""
    length: int  # The length of an equivalent regular expression, which sets the cost of a check.


_UUID = re.compile(
    r"[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}", re.IGNORECASE
)


def _prefix(rule: Callable[[str], str]) -> Callable[[str], str]:
    """Return a rule for name prefixes, which may end in a dash."""
    return lambda text: rule(text[:-1] + "a" if text.endswith("-") else text)


def _uuid(text: str) -> str:
    return "" if _UUID.fullmatch(text) else "does not match the UUID format"


def _base64(text: str) -> str:
    try:
        base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        return "must be encoded in base64"
    return ""


def _date(text: str) -> str:
    try:
        date.fromisoformat(text if len(text) == 10 else "")
    except ValueError:
        return "must be a date such as 2026-01-31"
    return ""


def _check_by_parsing(read: Callable[[str], Value], message: str = "") -> Callable[[str], str]:
    """Turn a parser into a format check.

    `message`, if given, replaces the parser's error message.
    """

    def check_text(text: str) -> str:
        """Return the validation error, or "" if the text parses."""
        try:
            read(text)
        except EvaluationError as error:
            return message or str(error)
        return ""

    return check_text


FORMATS = {
    one.name: one
    for one in (
        NamedFormat("dns1123Label", names.label, 30),
        NamedFormat("dns1123Subdomain", names.subdomain, 60),
        NamedFormat("dns1035Label", names.label_1035, 30),
        NamedFormat("qualifiedName", names.qualified, 60),
        NamedFormat("dns1123LabelPrefix", _prefix(names.label), 30),
        NamedFormat("dns1123SubdomainPrefix", _prefix(names.subdomain), 60),
        NamedFormat("dns1035LabelPrefix", _prefix(names.label_1035), 30),
        NamedFormat("labelValue", names.label_value, 40),
        NamedFormat("uri", _check_by_parsing(url), 1103),
        NamedFormat("uuid", _uuid, 78),
        NamedFormat("byte", _base64, 84),
        NamedFormat("date", _date, 114),
        NamedFormat("datetime", _check_by_parsing(timestamp_of, "must be a time in RFC 3339"), 114),
    )
}


def _declare(named_format: NamedFormat) -> None:
    """Declare the CEL function `format.<name>()`, which returns this format."""

    @library.function(f"format.{named_format.name}", "-> kubernetes.NamedFormat")
    def get_format() -> NamedFormat:
        return named_format


for _format in FORMATS.values():
    _declare(_format)


@library.function("format.named", "string -> optional_type(kubernetes.NamedFormat)")
def named(name: str) -> CelOptional:
    return CelOptional(FORMATS[name]) if name in FORMATS else NOTHING


def _cost(arguments: Sequence[Value]) -> int:
    length: int = arguments[0].length
    return ceil((size(arguments[1]) + 1) * 0.1) * ceil(length * 0.25)


@library.member(
    "validate", "kubernetes.NamedFormat, string -> optional_type(list(string))", cost=_cost
)
def validate(one: NamedFormat, text: str) -> CelOptional:
    """Check `text` against the format `one`. The result holds the errors, and is empty if valid."""
    problem = one.check(text)
    return CelOptional([problem]) if problem else NOTHING
