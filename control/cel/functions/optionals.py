"""CEL's functions on optional values.

`or` and `orValue` are declared here, but the evaluator implements them because they short-circuit.
In member functions, the parameter `one` is the optional on which the function is called. `NOTHING`
is the empty optional.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.values import NOTHING, CelDuration, CelOptional, Value, type_of

library = CelLibrary()


def require_optional(value: Value) -> CelOptional:
    """Return `value`, or raise EvaluationError if it is not an optional, as a dyn may not be."""
    if type(value) is not CelOptional:
        raise EvaluationError(f"expected an optional value, not {type_of(value).name}")
    return value


@library.function("optional.of", "A -> optional_type(A)")
def of(value: Value) -> CelOptional:
    return CelOptional(value)


@library.function("optional.ofNonZeroValue", "A -> optional_type(A)")
def of_non_zero(value: Value) -> CelOptional:
    zero = value == CelDuration(0) if isinstance(value, CelDuration) else not value
    return NOTHING if zero or value == NOTHING else CelOptional(value)


@library.function("optional.none", "-> optional_type(A)")
def none() -> CelOptional:
    return NOTHING


@library.member("hasValue", "optional_type(A) -> bool")
def has_value(one: CelOptional) -> bool:
    return one.present


@library.member("value", "optional_type(A) -> A")
def value_of(one: CelOptional) -> Value:
    if not one.present:
        raise EvaluationError("value() needs an optional value that is not empty")
    return one.value


@library.member("or", "optional_type(A), optional_type(A) -> optional_type(A)")
def either(one: CelOptional, other: CelOptional) -> CelOptional:
    return one if one.present else other


@library.member("orValue", "optional_type(A), A -> A")
def or_value(one: CelOptional, other: Value) -> Value:
    return one.value if one.present else other


@library.member("first", "list(A) -> optional_type(A)")
def first(elements: list[Value]) -> CelOptional:
    return CelOptional(elements[0]) if elements else NOTHING


@library.member("last", "list(A) -> optional_type(A)")
def last(elements: list[Value]) -> CelOptional:
    return CelOptional(elements[-1]) if elements else NOTHING


@library.function("optional.unwrap", "list(optional_type(A)) -> list(A)")
@library.member("unwrapOpt", "list(optional_type(A)) -> list(A)")
def unwrap(elements: list[Value]) -> list[Value]:
    return [optional.value for optional in map(require_optional, elements) if optional.present]
