"""Resolution of plain YAML scalars to strings, numbers, booleans or null.

The parser and the printer share these rules, so output round-trips. They match Kubernetes: YAML 1.1
booleans and octal numbers, no base 60, and timestamps stay strings. Source: resolve.go in
sigs.k8s.io/yaml.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re

Scalar = str | int | float | bool | None

_WORDS: dict[str, bool | None] = {
    form: value
    for words, value in (("y yes true on", True), ("n no false off", False), ("null", None))
    for word in words.split()
    for form in (word, word.capitalize(), word.upper())
}
_WORDS |= {"": None, "~": None}
_INTEGER = re.compile(
    r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9][0-9]*))", re.ASCII
)
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?", re.ASCII)
_SPECIAL = re.compile(r"[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")
# These are strings here, but other YAML 1.1 parsers read them as timestamps or base 60 numbers.
_AMBIGUOUS = re.compile(
    r"[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}(?:[Tt ].*)?|[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9]*)?"
)
_FIRST = frozenset("yYnNtTfFoO~-+.0123456789")
"""The characters with which a scalar that is not a string can start."""
_INTEGER_MAX = 2**64 - 1
_DIGITS_MAX = 64  # a longer number is read as a float


def resolve(text: str) -> Scalar:
    """Return the value of a plain scalar. Infinities and NaN are returned as floats."""
    if text and text[0] not in _FIRST:
        return text
    if text in _WORDS:
        return _WORDS[text]
    if _SPECIAL.fullmatch(text):
        return float(text.replace(".", "").lower())
    digits = text.replace("_", "") if text[0] in "-+0123456789" else text
    match = _INTEGER.fullmatch(digits) if len(digits) <= _DIGITS_MAX else None
    if match:
        number = _integer(match)
        if -(2**63) <= number <= _INTEGER_MAX:
            return number
    if _FLOAT.fullmatch(digits):
        return _int_if_whole(float(digits))
    return text


def needs_quotes(text: str) -> bool:
    """Return whether a string needs quotes so that no parser reads it as another type."""
    return not isinstance(resolve(text), str) or bool(_AMBIGUOUS.fullmatch(text))


def _integer(match: re.Match[str]) -> int:
    sign, hexadecimal, binary, octal, decimal = match.groups()
    for digits, base in ((hexadecimal, 16), (binary, 2), (octal, 8), (decimal, 10)):
        if digits:
            return int(sign + digits, base)
    raise AssertionError("one of the forms matched")


def _int_if_whole(number: float) -> int | float:
    """Return a whole float as an integer, as JSON writes it."""
    if math.isfinite(number) and number.is_integer() and abs(number) < 2**63:
        return int(number)
    return number
