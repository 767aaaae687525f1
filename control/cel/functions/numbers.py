"""Kubernetes' CEL libraries for resource quantities and semantic versions.

Each decorator gives the CEL name and the signatures that the Python function implements; `member`
declares a method. The parameter `one` is the receiver or the first argument.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from fractions import Fraction
from typing import ClassVar

from holdfast.api.values import quantity as quantities
from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary, traversal_cost
from holdfast.control.cel.types import CelType
from holdfast.control.cel.values import INT_MAX

library = CelLibrary()


@dataclass(frozen=True, slots=True)
class CelQuantity:
    cel_type: ClassVar[CelType] = CelType("kubernetes.Quantity")
    value: Fraction


@dataclass(frozen=True, slots=True)
class CelSemver:
    cel_type: ClassVar[CelType] = CelType("kubernetes.Semver")
    numbers: tuple[int, int, int]
    """The major, minor and patch version."""
    prerelease: tuple[str, ...] = ()  # the pre-release identifiers, as in 1.0.0-rc.1
    build: tuple[str, ...] = field(default=(), compare=False)


@library.function("quantity", "string -> kubernetes.Quantity", cost=traversal_cost)
def quantity(text: str) -> CelQuantity:
    try:
        return CelQuantity(quantities.parse(text))
    except quantities.QuantityError as error:
        raise EvaluationError(str(error)) from None


@library.function("isQuantity", "string -> bool", cost=traversal_cost)
def is_quantity(text: str) -> bool:
    try:
        quantities.parse(text)
    except quantities.QuantityError:
        return False
    return True


@library.function("sign", "kubernetes.Quantity -> int")
def sign(one: CelQuantity) -> int:
    return (one.value > 0) - (one.value < 0)


@library.member("isInteger", "kubernetes.Quantity -> bool")
def is_integer(one: CelQuantity) -> bool:
    return one.value.denominator == 1 and abs(one.value) <= INT_MAX


@library.member("asInteger", "kubernetes.Quantity -> int")
def as_integer(one: CelQuantity) -> int:
    if not is_integer(one):
        raise EvaluationError("the quantity is not a whole number in the range of an int")
    return int(one.value)


@library.member("asApproximateFloat", "kubernetes.Quantity -> double")
def as_float(one: CelQuantity) -> float:
    return float(one.value)


def _amount(operand: CelQuantity | int) -> Fraction:
    return Fraction(operand) if isinstance(operand, int) else operand.value


_ARITHMETIC_SIGNATURES = (
    "kubernetes.Quantity, kubernetes.Quantity -> kubernetes.Quantity",
    "kubernetes.Quantity, int -> kubernetes.Quantity",
)


@library.member("add", *_ARITHMETIC_SIGNATURES)
def add(one: CelQuantity, other: CelQuantity | int) -> CelQuantity:
    return CelQuantity(one.value + _amount(other))


@library.member("sub", *_ARITHMETIC_SIGNATURES)
def subtract(one: CelQuantity, other: CelQuantity | int) -> CelQuantity:
    return CelQuantity(one.value - _amount(other))


_VERSION = re.compile(
    r"(0|[1-9][0-9]{0,19})\.(0|[1-9][0-9]{0,19})\.(0|[1-9][0-9]{0,19})"
    r"(?:-([0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*))?(?:\+([0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*))?"
)


def _normalize_version(text: str) -> str:
    """Normalize `v1.02` to 1.2.0. Raise EvaluationError for a short version with a suffix."""
    parts = text.removeprefix("v").split(".", 2)
    for index, part in enumerate(parts):
        stripped = part.lstrip("0")
        if len(part) > 1:
            parts[index] = stripped if stripped[:1].isdigit() else "0" + stripped
    if len(parts) < 3 and set("+-") & set(parts[-1]):
        raise EvaluationError("a short version cannot have a part after - or +")
    return ".".join([*parts, "0", "0"][: max(3, len(parts))])


@library.function(
    "semver",
    "string -> kubernetes.Semver",
    "string, bool -> kubernetes.Semver",
    cost=traversal_cost,
)
def semver(text: str, normalize: bool = False) -> CelSemver:
    match = _VERSION.fullmatch(_normalize_version(text) if normalize else text)
    prerelease = tuple((match[4] or "").split(".")) if match and match[4] else ()
    if match is None or any(
        identifier.isdigit() and len(identifier) > 1 and identifier[0] == "0"
        for identifier in prerelease
    ):
        raise EvaluationError(f'"{text[:60]}" is not a semantic version such as 1.2.3')
    build = tuple(match[5].split(".")) if match[5] else ()
    return CelSemver((int(match[1]), int(match[2]), int(match[3])), prerelease, build)


@library.function("isSemver", "string -> bool", "string, bool -> bool", cost=traversal_cost)
def is_semver(text: str, normalize: bool = False) -> bool:
    try:
        semver(text, normalize)
    except EvaluationError:
        return False
    return True


def _rank(version: CelSemver) -> tuple[object, ...]:
    """Return the key that sorts versions by semver precedence.

    A pre-release sorts before its release, and numeric pre-release identifiers before other ones.
    """
    prerelease = tuple(
        (0, int(part), "") if part.isdigit() else (1, 0, part) for part in version.prerelease
    )
    return version.numbers, not version.prerelease, prerelease


def _compare(operand: CelQuantity | CelSemver, other: CelQuantity | CelSemver) -> int:
    """Return -1, 0 or 1, as `operand` is less than, equal to or greater than `other`."""
    if isinstance(operand, CelQuantity) and isinstance(other, CelQuantity):
        return (operand.value > other.value) - (operand.value < other.value)
    assert isinstance(operand, CelSemver) and isinstance(other, CelSemver), "the signatures say so"
    first, second = _rank(operand), _rank(other)
    return (first > second) - (first < second)


_COMPARABLE_PAIRS = (
    "kubernetes.Quantity, kubernetes.Quantity",
    "kubernetes.Semver, kubernetes.Semver",
)


@library.member("compareTo", *(f"{pair} -> int" for pair in _COMPARABLE_PAIRS))
def compare_to(one: CelQuantity | CelSemver, other: CelQuantity | CelSemver) -> int:
    return _compare(one, other)


@library.member("isLessThan", *(f"{pair} -> bool" for pair in _COMPARABLE_PAIRS))
def is_less(one: CelQuantity | CelSemver, other: CelQuantity | CelSemver) -> bool:
    return _compare(one, other) < 0


@library.member("isGreaterThan", *(f"{pair} -> bool" for pair in _COMPARABLE_PAIRS))
def is_greater(one: CelQuantity | CelSemver, other: CelQuantity | CelSemver) -> bool:
    return _compare(one, other) > 0


@library.member("major", "kubernetes.Semver -> int")
def major(one: CelSemver) -> int:
    return one.numbers[0]


@library.member("minor", "kubernetes.Semver -> int")
def minor(one: CelSemver) -> int:
    return one.numbers[1]


@library.member("patch", "kubernetes.Semver -> int")
def patch(one: CelSemver) -> int:
    return one.numbers[2]
