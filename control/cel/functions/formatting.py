"""CEL's string formatting function, as in `"%s has %d".format([…])`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Sequence

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions import conversions, times
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.functions.strings import check_length, quote
from holdfast.control.cel.types import CelType
from holdfast.control.cel.values import CelDuration, CelTimestamp, UInt, Value, nested_size, type_of

library = CelLibrary()
PRECISION_MAX = 100  # digits after the decimal point
_CLAUSE = re.compile(r"%(?:(%)|(?:\.([0-9]{1,9}))?([a-zA-Z])|(.?))", re.DOTALL)
_SUPERSCRIPT = str.maketrans("0123456789-", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻")


def _cost(arguments: Sequence[Value]) -> int:
    """Return the cost. Kubernetes charges only for the template; nested values count here too."""
    template, values = arguments
    return math.ceil(len(template) * 0.1) + 10 * nested_size(values)


@library.member("format", "string, list(dyn) -> string", cost=_cost)
def format_text(text: str, arguments: list[Value]) -> str:
    remaining = iter(arguments)
    length = 0

    def format_clause(match: re.Match[str]) -> str:
        nonlocal length
        percent, precision, letter, invalid = match.groups()
        if percent:
            return "%"
        if invalid is not None or letter not in _CLAUSES:
            raise EvaluationError(_unknown_clause(letter or invalid))
        try:
            value = next(remaining)
        except StopIteration:
            raise EvaluationError("the template has more clauses than values") from None
        if precision and int(precision) > PRECISION_MAX:
            raise EvaluationError(f"a precision is above {PRECISION_MAX}")
        piece = _CLAUSES[letter](value, int(precision) if precision else 6)
        length += len(piece)
        check_length(length)
        return piece

    return _CLAUSE.sub(format_clause, text)


def validate_template(text: str, kinds: list[str]) -> str:
    """Return the error in a format string, or "" if it is valid.

    `kinds` has the name of each argument's CEL type.
    """
    letters = [match[3] or "" for match in _CLAUSE.finditer(text) if not match[1]]
    unknown = next((letter for letter in letters if letter not in _CLAUSES), None)
    if unknown is not None:
        return _unknown_clause(unknown)
    if len(letters) != len(kinds):
        return f"the template has {len(letters)} clauses for {len(kinds)} values"
    for letter, kind in zip(letters, kinds, strict=True):
        if kind != "dyn" and kind not in _CLAUSE_TYPES.get(letter, (kind,)):
            return f"%{letter} cannot format a value of type {kind}"
    return ""


def _unknown_clause(letter: str) -> str:
    return f"%{letter} is not a clause that format() knows"


def _clause_error(clause: str, allowed: str, value: Value) -> EvaluationError:
    return EvaluationError(f"the {clause} format needs {allowed}, not {type_of(value).name}")


def _format_string(value: Value, _: int = 0) -> str:
    match value:
        case None:
            return "null"
        case str():
            return value
        case bool():
            return conversions.format_bool(value)
        case int():
            return str(int(value))
        case float():
            return conversions.format_double(value)
        case bytes():
            return conversions.decode_bytes(value)
        case CelTimestamp():
            return times.format_timestamp(value)
        case CelDuration():
            return times.format_duration(value)
        case CelType():
            return value.name
        case list():
            return f"[{', '.join(map(_literal, value))}]"
        case dict():
            pairs = sorted((_literal(key), _literal(element)) for key, element in value.items())
            return f"{{{', '.join(f'{key}:{element}' for key, element in pairs)}}}"
        case _:
            raise _clause_error("string", "a value of one of the standard types", value)


def _literal(value: Value) -> str:
    """Format a value as a CEL literal."""
    text = f"{value:.6f}" if isinstance(value, float) else _format_string(value)
    match value:
        case str():
            return quote(text)
        case bytes():
            return "b" + quote(text)
        case CelTimestamp():
            return f'timestamp("{text}")'
        case CelDuration():
            return f'duration("{text}")'
        case _:
            return text


def _decimal(value: Value, _: int) -> str:
    if type(value) not in (int, UInt):
        raise _clause_error("decimal", "an integer", value)
    return str(int(value))


def _number(value: Value, clause: str) -> float:
    if value in ("NaN", "Infinity", "-Infinity"):
        return float(value)
    if type(value) is not float:
        raise _clause_error(clause, "a double", value)
    return value


def _format_fixed(value: Value, precision: int) -> str:
    number = _number(value, "fixed-point")
    return f"{number:,.{precision}f}" if math.isfinite(number) else _non_finite(number)


def _scientific(value: Value, _: int) -> str:
    """Format in scientific notation with six digits. Kubernetes also ignores the precision."""
    number = _number(value, "scientific")
    if not math.isfinite(number):
        return _non_finite(number)
    mantissa, exponent = f"{number:e}".split("e")
    power = f"{int(exponent):03d}" if int(exponent) < 0 else f"{int(exponent):02d}"
    return f"{mantissa}×10{power.translate(_SUPERSCRIPT)}"


def _non_finite(number: float) -> str:
    return "NaN" if math.isnan(number) else "∞" if number > 0 else "-∞"


def _in_base(letter: str, clause: str) -> Callable[[Value, int], str]:
    """Return the formatter of the binary, octal or hex clause. `clause` is its name in errors."""

    def format_in_base(value: Value, _: int) -> str:
        if type(value) is bool and letter == "b":
            return "1" if value else "0"
        if letter in "xX" and isinstance(value, str | bytes):
            raw = value.encode() if isinstance(value, str) else value
            return raw.hex() if letter == "x" else raw.hex().upper()
        if type(value) not in (int, UInt):
            raise _clause_error(clause, "an integer", value)
        return format(int(value), letter)

    return format_in_base


_CLAUSES: dict[str, Callable[[Value, int], str]] = {
    "s": _format_string,
    "d": _decimal,
    "f": _format_fixed,
    "e": _scientific,
    "b": _in_base("b", "binary"),
    "x": _in_base("x", "hex"),
    "X": _in_base("X", "hex"),
    "o": _in_base("o", "octal"),
}
_CLAUSE_TYPES = {
    "d": ("int", "uint"),
    "f": ("double", "string"),
    "e": ("double", "string"),
    "b": ("int", "uint", "bool"),
    "x": ("int", "uint", "string", "bytes"),
    "X": ("int", "uint", "string", "bytes"),
    "o": ("int", "uint"),
}
