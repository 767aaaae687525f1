"""CEL's type conversion functions, such as `int(…)` and `string(…)`.

Each decorator gives the CEL name and the signatures that the Python function implements. `A` in a
signature stands for any type. The parameter `one` is the value to convert.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from decimal import Decimal

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary, traversal_cost
from holdfast.control.cel.functions.operators import checked_int, checked_uint
from holdfast.control.cel.types import CelType
from holdfast.control.cel.values import CelDuration, CelTimestamp, UInt, Value, type_of

library = CelLibrary()
_INTEGER = re.compile(r"[+-]?[0-9]{1,30}")
_DOUBLE = re.compile(r"[+-]?(?:(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)")
_NON_FINITE = re.compile(r"[+-]?(?:inf|infinity|nan)", re.IGNORECASE)
_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "TRUE", "true", "True"), True),
    **dict.fromkeys(("0", "f", "F", "FALSE", "false", "False"), False),
}


def _conversion_error(text: str, kind: str) -> EvaluationError:
    excerpt = text if len(text) <= 40 else text[:40] + "…"
    return EvaluationError(f'"{excerpt}" cannot be read as a value of type {kind}')


@library.function("int", "int -> int", "uint -> int", "double -> int")
def to_int(one: float) -> int:
    if isinstance(one, float) and not math.isfinite(one):
        raise EvaluationError(f"{one} is outside the range of an int")
    return checked_int(int(one))


@library.function("int", "string -> int")
def int_of(text: str) -> int:
    if not _INTEGER.fullmatch(text):
        raise _conversion_error(text, "int")
    return checked_int(int(text))


@library.function("int", "timestamp -> int")
def seconds_of(one: CelTimestamp) -> int:
    return one.nanos // 10**9


@library.function("int", "duration -> int")
def nanos_of(one: CelDuration) -> int:
    return one.nanos


@library.function("uint", "int -> uint", "uint -> uint", "double -> uint")
def to_uint(one: float) -> UInt:
    if isinstance(one, float) and not math.isfinite(one):
        raise EvaluationError(f"{one} is outside the range of a uint")
    return checked_uint(int(one))


@library.function("uint", "string -> uint")
def uint_of(text: str) -> UInt:
    if not _INTEGER.fullmatch(text) or text[0] in "+-":
        raise _conversion_error(text, "uint")
    return checked_uint(int(text))


@library.function("double", "int -> double", "uint -> double", "double -> double")
def to_double(one: float) -> float:
    return float(one)


@library.function("double", "string -> double")
def double_of(text: str) -> float:
    if not _DOUBLE.fullmatch(text) and not _NON_FINITE.fullmatch(text):
        raise _conversion_error(text, "double")
    number = float(text)
    if math.isinf(number) and not _NON_FINITE.fullmatch(text):
        raise _conversion_error(text, "double")
    return number


@library.function("bool", "bool -> bool")
def to_bool(one: bool) -> bool:
    return one


@library.function("bool", "string -> bool")
def bool_of(text: str) -> bool:
    if text not in _BOOLEANS:
        raise _conversion_error(text, "bool")
    return _BOOLEANS[text]


@library.function("bytes", "bytes -> bytes")
def to_bytes(one: bytes) -> bytes:
    return one


@library.function("bytes", "string -> bytes", cost=traversal_cost)
def bytes_of(one: str) -> bytes:
    return one.encode()


@library.function("string", "string -> string")
def same_string(one: str) -> str:
    return one


@library.function("string", "int -> string", "uint -> string")
def format_int(one: int) -> str:
    return str(int(one))


@library.function("string", "bool -> string")
def format_bool(one: bool) -> str:
    return "true" if one else "false"


@library.function("string", "bytes -> string", cost=traversal_cost)
def decode_bytes(one: bytes) -> str:
    try:
        return one.decode()
    except UnicodeDecodeError:
        raise EvaluationError("these bytes are not text in UTF-8") from None


@library.function("string", "double -> string")
def format_double(one: float) -> str:
    """Format a double with the fewest digits that round-trip, like Go's %g."""
    if not math.isfinite(one):
        return "NaN" if math.isnan(one) else f"{one:+.0f}".title()
    exact = Decimal(repr(one)).normalize()
    sign, digits, exponent = exact.as_tuple()
    power = len(digits) - 1 + int(exponent)
    if -4 <= power < 6:
        return f"{exact:f}"
    first, *rest = map(str, digits)
    mantissa = first + ("." + "".join(rest) if rest else "")
    return f"{'-' if sign else ''}{mantissa}e{power:+03d}"


@library.function("dyn", "A -> dyn")
def dynamic(one: Value) -> Value:
    return one


@library.function("type", "A -> type")
def kind(one: Value) -> CelType:
    """Implement `type(value)`, which returns the value's type without its parameters."""
    return CelType(type_of(one).name)
