"""Label selectors: sets of requirements that an object's labels must all meet.

Selectors are immutable values. Equal selectors hash equally, and `str` returns their text form.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.values import names


class Labels(Protocol):
    """A dict of labels or a protobuf map field.

    Only `get` is offered, because indexing a protobuf map inserts a missing key.
    """

    def get(self, key: str, /) -> str | None:
        """Return the label's value, or None if it is absent."""


class Operator(StrEnum):
    """The operator of a requirement. The values are those of LabelSelectorRequirement.operator."""

    IN = "In"
    NOT_IN = "NotIn"  # also met when the label is absent
    EXISTS = "Exists"
    DOES_NOT_EXIST = "DoesNotExist"
    GREATER = "Gt"
    LESS = "Lt"


@dataclass(frozen=True, slots=True)
class Requirement:
    """One requirement of a label selector."""

    key: str
    operator: Operator
    values: frozenset[str] = frozenset()
    """At least one value for In and NotIn, one integer for Gt and Lt, and none otherwise."""

    def matches(self, labels: Labels) -> bool:
        """Return whether the labels meet this requirement."""
        value = labels.get(self.key)
        match self.operator:
            case Operator.IN:
                return value in self.values
            case Operator.NOT_IN:
                return value not in self.values
            case Operator.EXISTS:
                return value is not None
            case Operator.DOES_NOT_EXIST:
                return value is None
            case _:
                return self._compares(value)

    def _compares(self, value: str | None) -> bool:
        number = _integer(value or "")
        (bound,) = self.values
        if number is None:
            return False
        return number > int(bound) if self.operator is Operator.GREATER else number < int(bound)

    def __str__(self) -> str:
        values = sorted(self.values)
        match self.operator:
            case Operator.EXISTS:
                return self.key
            case Operator.DOES_NOT_EXIST:
                return f"!{self.key}"
            case Operator.GREATER | Operator.LESS:
                return f"{self.key}{'>' if self.operator is Operator.GREATER else '<'}{values[0]}"
        if len(values) == 1:
            return f"{self.key}{'=' if self.operator is Operator.IN else '!='}{values[0]}"
        return f"{self.key} {self.operator.lower()} ({','.join(values)})"


@dataclass(frozen=True, slots=True)
class LabelSelector:
    """A label selector. All requirements must be met, and an empty selector matches everything."""

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False
    """If true, the selector matches no object. The text form cannot express this."""

    def matches(self, labels: Labels) -> bool:
        """Return whether an object with these labels matches."""
        if self.nothing:
            return False
        return all(requirement.matches(labels) for requirement in self.requirements)

    @property
    def empty(self) -> bool:
        """Whether the selector matches everything."""
        return not self.requirements and not self.nothing

    def __str__(self) -> str:
        return ",".join(map(str, self.requirements))


EVERYTHING = LabelSelector()
NOTHING = LabelSelector(nothing=True)


def requirement(key: str, operator: Operator, values: Iterable[str]) -> Requirement:
    """Validate and return a requirement. Raises ApiError (BadRequest) for a bad key or value."""
    value_set = frozenset(values)
    problem = names.qualified(key)
    if problem:
        raise _parse_error(f'label key "{key}": {problem}')
    match operator:
        case Operator.IN | Operator.NOT_IN if not value_set:
            raise _parse_error(f'label "{key}": {operator} needs at least one value')
        case Operator.EXISTS | Operator.DOES_NOT_EXIST if value_set:
            raise _parse_error(f'label "{key}": {operator} takes no values')
        case Operator.GREATER | Operator.LESS if [_integer(v) for v in value_set].count(None):
            raise _parse_error(f'label "{key}": {operator} needs an integer')
        case Operator.GREATER | Operator.LESS if len(value_set) != 1:
            raise _parse_error(f'label "{key}": {operator} needs exactly one value')
    for value in value_set:
        problem = names.label_value(value)
        if problem:
            raise _parse_error(f'label "{key}": value "{value}": {problem}')
    return Requirement(key, operator, value_set)


def of_labels(labels: Mapping[str, str]) -> LabelSelector:
    """Return the equality selector for a plain map, such as a Service's `spec.selector`.

    The labels must already have been validated.
    """
    return LabelSelector(
        tuple(
            Requirement(key, Operator.IN, frozenset((value,)))
            for key, value in sorted(labels.items())
        )
    )


def as_message(selector: meta.LabelSelector | Mapping[str, str]) -> meta.LabelSelector:
    """Return a selector as a message. A ReplicationController's selector is a plain map."""
    if isinstance(selector, meta.LabelSelector):
        return selector
    return meta.LabelSelector(matchLabels=selector)


def from_message(message: meta.LabelSelector | Mapping[str, str] | None) -> LabelSelector:
    """Convert a LabelSelector message. None matches nothing, and an empty one matches everything.

    An unset protobuf field reads as an empty message, so pass None if `HasField` is false. Raises
    ApiError (BadRequest) for an invalid selector.
    """
    if message is None:
        return NOTHING
    message = as_message(message)
    requirements = [
        requirement(key, Operator.IN, (value,))
        for key, value in sorted(message.matchLabels.items())
    ]
    for expression in message.matchExpressions:
        if expression.operator not in _MESSAGE_OPERATORS:
            raise _parse_error(
                f'label "{expression.key}": operator "{expression.operator}" is not one of '
                + ", ".join(_MESSAGE_OPERATORS)
            )
        operator = Operator(expression.operator)
        requirements.append(requirement(expression.key, operator, expression.values))
    return LabelSelector(tuple(requirements))


_MESSAGE_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")
"""The operators that a LabelSelector message allows. Gt and Lt exist only in the text form."""


def _integer(text: str) -> int | None:
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdigit() else None


def _parse_error(reason: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, f"unable to parse label selector: {reason}")
