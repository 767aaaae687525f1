"""The `format` and `pattern` keywords of CRD schemas.

Formats are validated as in kube-openapi's strfmt. An unknown format, or one for another type, is
ignored. Patterns are untrusted input, so they run on RE2, which takes linear time and has the Go
syntax that they are written for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
import ipaddress
import re
from collections.abc import Callable
from datetime import date
from email.utils import parseaddr
from typing import Any
from urllib.parse import urlsplit

from holdfast.api.values import names, times
from holdfast.system.structures.sized_caches import sized_cache

_HEX = "[0-9a-fA-F]"
_SCALA_DURATION = re.compile(
    r"\d+\s*(?:nano|ns|micro|us|µs|milli|ms|sec|s\b|min|m\b|hour|hr|h\b|day|d\b|week|w)"
)
_CARDS = (
    r"4\d{12}(?:\d{3})?|5[1-5]\d{14}|6(?:011|5\d\d)\d{12}|3[47]\d{13}|3(?:0[0-5]|[68]\d)\d{11}"
    r"|(?:2131|1800|35\d{3})\d{11}"
)


def _uuid(version: str = _HEX, variant: str = _HEX) -> Callable[[str], bool]:
    return _regex_validator(
        rf"{_HEX}{{8}}-?{_HEX}{{4}}-?{version}{_HEX}{{3}}-?{variant}{_HEX}{{3}}-?{_HEX}{{12}}"
    )


def _regex_validator(pattern: str) -> Callable[[str], bool]:
    """Return a validator that matches a whole string against the pattern."""
    compiled = re.compile(pattern)
    return lambda text: compiled.fullmatch(text) is not None


def _address(version: int) -> Callable[[str], bool]:
    def validate(text: str) -> bool:
        try:
            return ipaddress.ip_address(text).version == version and "%" not in text
        except ValueError:
            return False

    return validate


def _cidr(text: str) -> bool:
    try:
        ipaddress.ip_interface(text)
    except ValueError:
        return False
    return "/" in text and text.rpartition("/")[2].isdecimal()


def _date(text: str) -> bool:
    try:
        date.fromisoformat(text)
    except ValueError:
        return False
    return len(text) == 10 and "W" not in text  # Python also parses 20200101 and 2020-W01-1


_IS_TIME_OF_DAY = _regex_validator(r"([01]\d|2[0-3]):[0-5]\d:[0-5]\d(.\d+)?(z|[+-]\d\d:\d\d)")


def _date_time(text: str) -> bool:
    day, mark, clock = text.lower().partition("t")
    return bool(mark) and _date(day) and _IS_TIME_OF_DAY(clock)


def _duration(text: str) -> bool:
    try:
        times.parse_duration(text)
    except ValueError:
        return _SCALA_DURATION.search(text.lower()) is not None
    return True


def _base64(text: str) -> bool:
    try:
        base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        return False
    return bool(text)


def _uri(text: str) -> bool:
    try:
        parts = urlsplit(text)
    except ValueError:
        return False
    return text.startswith("/") or bool(parts.scheme and (parts.netloc or parts.path))


def _host(text: str) -> bool:
    parts = text.removesuffix(".").split(".")
    return 0 < len(text) <= 255 and all(
        0 < len(part) <= 63 and part[0] != "-" and part[-1] != "-" and not set(part) & set("_ /:@")
        for part in parts
    )


def _isbn(text: str, sizes: tuple[int, ...] = (10, 13)) -> bool:
    digits = re.sub(r"[\s-]", "", text)
    if len(digits) not in sizes or not re.fullmatch(r"\d+[\dX]", digits):
        return False
    numbers = [10 if digit == "X" else int(digit) for digit in digits]
    if len(digits) == 10:
        return (
            sum(weight * number for weight, number in zip(range(10, 0, -1), numbers, strict=True))
            % 11
            == 0
        )
    return sum(number * (3 if index % 2 else 1) for index, number in enumerate(numbers)) % 10 == 0


def _card(text: str) -> bool:
    """Return whether the text is a credit card number with a valid Luhn checksum."""
    digits = re.sub(r"\D", "", text)
    if not re.fullmatch(_CARDS, digits):
        return False
    doubled = [int(digit) * (1 + index % 2) for index, digit in enumerate(reversed(digits))]
    return sum(number - 9 * (number > 9) for number in doubled) % 10 == 0


_VALIDATORS: dict[str, Callable[[str], bool]] = {
    "bsonobjectid": _regex_validator(rf"{_HEX}{{24}}"),
    "byte": _base64,
    "cidr": _cidr,
    "creditcard": _card,
    "date": _date,
    "datetime": _date_time,
    "duration": _duration,
    "email": lambda text: "@" in parseaddr(text)[1][1:-1],
    "hexcolor": _regex_validator(rf"#?({_HEX}{{3}}|{_HEX}{{6}})"),
    "hostname": _host,
    "ipv4": _address(4),
    "ipv6": _address(6),
    "isbn": _isbn,
    "isbn10": lambda text: _isbn(text, (10,)),
    "isbn13": lambda text: _isbn(text, (13,)),
    # The checks in `names` return the violated rule, or "" for a valid name.
    "k8slongname": lambda text: not names.subdomain(text),
    "k8sshortname": lambda text: not names.label(text),
    "mac": _regex_validator(
        rf"{_HEX}{{2}}([:-]{_HEX}{{2}}){{5}}(([:-]{_HEX}{{2}}){{2}})?|({_HEX}{{4}}\.){{2}}{_HEX}{{4}}"
    ),
    "password": lambda _text: True,
    "rgbcolor": _regex_validator(
        r"rgb\(\s*(\d{1,2}|1\d\d|2[0-4]\d|25[0-5])(\s*,\s*(\d{1,2}|1\d\d|2[0-4]\d|25[0-5])){2}\s*\)"
    ),
    "ssn": _regex_validator(r"\d{3}[- ]?\d{2}[- ]?\d{4}"),
    "uri": _uri,
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89abAB]"),
    "uuid5": _uuid("5", "[89abAB]"),
}
_NUMERIC_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}


@sized_cache(256)
def _name(text: str) -> str:
    """Return a format's name without dashes, so that "date-time" equals "datetime"."""
    return text.replace("-", "")


def effective_format(types: tuple[str, ...], text: str) -> str:
    """Return the format `text` if it is validated for these JSON types, and otherwise ""."""
    json_type = types[0] if len(types) == 1 else ""
    if json_type in _NUMERIC_FORMATS:
        return text if text in _NUMERIC_FORMATS[json_type] else ""
    return text if json_type in ("", "string") and _name(text) in _VALIDATORS else ""


def is_valid(text: str, form: str) -> bool:
    """Return whether a string is valid for `form`, which must be the name of a known format."""
    return _VALIDATORS[_name(form)](text)


MEMORY_BYTES_MAX = 8 << 20
"""The memory limit of one compiled pattern."""


class PatternError(ValueError):
    """A pattern is not a valid regular expression."""


@sized_cache(1024)
def compile_pattern(pattern: str) -> Any:
    """Compile a pattern, or return it from the cache. Raises PatternError."""
    import re2  # takes 2 MB, and only the control plane checks patterns

    options = re2.Options()
    options.log_errors = False
    options.max_mem = MEMORY_BYTES_MAX
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        reason = error.args[0] if error.args else "it is not understood"
        text = reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)
        raise PatternError(text) from None


def matches(pattern: str, text: str) -> bool:
    """Return whether the pattern matches anywhere in the text. Raises PatternError."""
    is_short = len(pattern) + len(text) <= _CACHED_MATCH_CHARACTERS_MAX
    return _cached_search(pattern, text) if is_short else _search(pattern, text)


def _search(pattern: str, text: str) -> bool:
    return compile_pattern(pattern).search(text) is not None


_CACHED_MATCH_CHARACTERS_MAX = 512
_cached_search = sized_cache(512)(_search)
"""Objects repeat most of their short strings, such as kinds and the types of conditions."""
