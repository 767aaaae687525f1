"""Kubernetes resource quantities, such as "100m", "1.5Gi" and "12e6".

All code that adds, compares or prints CPU, memory or storage uses this module, including the codec,
validation and the scheduler. Values are exact fractions, never floats. The rules are those of
apimachinery's resource.Quantity: values are rounded away from zero to whole nanos (1n), and binary
quantities are capped at 2^63-1.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from enum import StrEnum
from fractions import Fraction

from holdfast.system.structures.sized_caches import sized_cache

LENGTH_MAX = 64  # characters; longer text is rejected before any arithmetic
EXPONENT_MAX = 99  # as in "1e99"; limits the size of the numbers
CACHED = 8192  # distinct strings cached; a cluster uses few

_FORM = re.compile(
    r"([+-]?)([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:([eE])([+-]?[0-9]+)|([KMGTPE]i)|([numkMGTPE]))?"
)
_BINARY = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_DECIMAL = {"n": -9, "u": -6, "m": -3, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_BINARY_SUFFIX = {0: "", **{exponent: suffix for suffix, exponent in _BINARY.items()}}
_DECIMAL_SUFFIX = {0: "", **{exponent: suffix for suffix, exponent in _DECIMAL.items()}}
_NANO = 10**9
_BINARY_MAX = 2**63 - 1


class QuantityError(ValueError):
    """The text is not a valid quantity. The message explains why to the user."""


class _Format(StrEnum):
    """The notation of a quantity, which its canonical form keeps."""

    DECIMAL = "DecimalSI"
    BINARY = "BinarySI"
    EXPONENT = "DecimalExponent"


def parse(text: str) -> Fraction:
    """Return the exact value of `text` in its base unit, such as cores or bytes.

    Raises QuantityError. Source: ParseQuantity in apimachinery's pkg/api/resource.
    """
    return _read(text)[0]


@sized_cache(CACHED)
def to_milli(text: str) -> int:
    """Return the value in thousandths, rounded away from zero: 100 for "0.1".

    Raises QuantityError.
    """
    return _away_from_zero(parse(text) * 1000)


@sized_cache(CACHED)
def to_int(text: str) -> int:
    """Return the value in whole units, rounded away from zero: 2 for "1.5".

    Raises QuantityError.
    """
    return _away_from_zero(parse(text))


@sized_cache(CACHED)
def round_to_milli(text: str) -> str:
    """Round a quantity away from zero to whole thousandths, keeping its notation: "1m" for "1u".

    Raises QuantityError.
    """
    value, form = _read(text)
    return _print(Fraction(_away_from_zero(value * 1000), 1000), form)


@sized_cache(CACHED)
def canonical(text: str) -> str:
    """Return the canonical form that Kubernetes prints for a quantity: "1" for "1000m".

    It has no fractional digits and the largest suffix that keeps the number whole. A binary
    quantity that is small or fractional becomes decimal. Raises QuantityError.
    """
    value, form = _read(text)
    return _print(value, form)


@sized_cache(CACHED)
def in_binary(text: str) -> str:
    """Return a plain number of bytes as people write it, "64Mi" for "67108864", or else `text`."""
    is_plain = text.isdecimal() and len(text) <= LENGTH_MAX and not int(text) % 1024
    return _print(Fraction(text), _Format.BINARY) if is_plain else text


def _read(text: str) -> tuple[Fraction, _Format]:
    match = _FORM.fullmatch(text) if len(text) <= LENGTH_MAX else None
    if match is None:
        raise QuantityError(f"{_quote(text)} is not a quantity such as 500m, 2 or 1.5Gi")
    sign, digits, exponent_mark, exponent, binary, decimal = match.groups()
    value, form = Fraction(digits.rstrip(".")), _Format.DECIMAL
    if exponent_mark:
        power = int(exponent)
        if abs(power) > EXPONENT_MAX:
            raise QuantityError(f"{_quote(text)} has an exponent above {EXPONENT_MAX}")
        value, form = value * Fraction(10) ** power, _Format.EXPONENT
    elif binary:
        value, form = value * 2 ** _BINARY[binary], _Format.BINARY
    elif decimal:
        value *= Fraction(10) ** _DECIMAL[decimal]
    value = Fraction(_away_from_zero(value * _NANO), _NANO)
    if form is _Format.BINARY:
        value = min(value, Fraction(_BINARY_MAX))
    return (-value if sign == "-" else value), form


def _print(value: Fraction, form: _Format) -> str:
    if not value:
        return "0"
    if form is _Format.BINARY and abs(value) >= 1024 and value.denominator == 1:
        number, exponent = _divide_out(value.numerator, 1024, len(_BINARY))
        return f"{number}{_BINARY_SUFFIX[exponent * 10]}"
    # Every value is a whole number of nanos. Factors of 1000 then move into the suffix.
    thousands_max = 9 if form is not _Format.EXPONENT else EXPONENT_MAX
    number, thousands = _divide_out(int(value * _NANO), 1000, thousands_max)
    exponent = 3 * thousands - 9
    if form is _Format.EXPONENT:
        return f"{number}e{exponent}" if exponent else str(number)
    return f"{number}{_DECIMAL_SUFFIX[exponent]}"


def _divide_out(number: int, factor: int, times_max: int) -> tuple[int, int]:
    """Divide out `factor` at most `times_max` times. Return the quotient and the division count."""
    times = 0
    while times < times_max and number % factor == 0:
        number //= factor
        times += 1
    return number, times


def _away_from_zero(value: Fraction) -> int:
    if value < 0:
        return -_away_from_zero(-value)
    return -(-value.numerator // value.denominator)


def _quote(text: str) -> str:
    return f'"{text}"' if len(text) <= LENGTH_MAX else f'"{text[:LENGTH_MAX]}…"'
