"""Compile a CEL syntax tree into nested Python closures, which are called for each evaluation.

A step is the closure of one node. Each step is charged the same cost as in Kubernetes' CEL runtime.
A slot is the index at which a macro variable is stored.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from holdfast.control.cel import comprehensions
from holdfast.control.cel.errors import BudgetError, EvaluationError
from holdfast.control.cel.functions.library import CelFunction, Functions
from holdfast.control.cel.functions.optionals import require_optional
from holdfast.control.cel.literals import CONVERSIONS
from holdfast.control.cel.syntax import (
    BindExpr,
    CallExpr,
    ComprehensionExpr,
    ConditionalExpr,
    IdentExpr,
    ListExpr,
    LiteralExpr,
    LogicalExpr,
    MapExpr,
    Node,
    SelectExpr,
)
from holdfast.control.cel.values import NOTHING, CelOptional, LazyObject, Value, type_of

BIND_COST, LIST_COST, MAP_COST, OBJECT_COST = 4, 10, 30, 40
"""The costs of an `optMap` call, and of building a list, map or object literal."""


class CostBudget:
    """The remaining budget in Kubernetes' cost units. One step costs about one unit."""

    __slots__ = ("left",)

    def __init__(self, remaining: int) -> None:
        self.left = remaining

    def spend(self, cost: int) -> None:
        """Subtract `cost`, and raise BudgetError if the budget is exceeded."""
        self.left -= cost
        if self.left < 0:
            raise BudgetError("the expression exceeds its cost budget")


class Activation:
    """The state of one evaluation: its bindings, its budget and the values of macro variables."""

    __slots__ = ("bindings", "budget", "slots")

    def __init__(self, bindings: Mapping[str, Value], slots: int, budget: CostBudget) -> None:
        self.bindings, self.budget = bindings, budget
        self.slots: list[Value] = [None] * slots


Step = Callable[[Activation], Value]


class StepBuilder:
    """Builds the closure for each node. Macro variables are resolved to slots at build time."""

    def __init__(self, functions: Functions) -> None:
        self.functions = functions
        self.visible: dict[str, int] = {}  # the slot of each macro variable in scope
        self.slots = 0  # the number of slots that an evaluation needs
        self.constants: dict[Step, Value] = {}  # steps with a constant value

    def constant(self, value: Value) -> Step:
        """Return a step that yields `value`, and record it for constant folding."""
        step: Step = lambda _: value  # noqa: E731 - a function for each value
        self.constants[step] = value
        return step

    def build(self, node: Node) -> Step:
        """Return the step that evaluates `node`."""
        match node:
            case LiteralExpr(value=value):
                return self.constant(value)
            case IdentExpr():
                return self._name(node)
            case SelectExpr():
                return self._select(node)
            case CallExpr():
                return self._call(node)
            case LogicalExpr():
                return self._logical(node)
            case ConditionalExpr():
                return self._conditional(node)
            case ListExpr():
                return self._list(node)
            case MapExpr():
                return self._map(node)
            case ComprehensionExpr():
                return self._loop(node)
            case BindExpr():
                return self._bind(node)

    def _name(self, node: IdentExpr) -> Step:
        name, slot = node.name, self.visible.get(node.name)
        if slot is not None:

            def local(scope: Activation) -> Value:
                scope.budget.left -= 1
                return scope.slots[slot]

            return local

        def bound(scope: Activation) -> Value:
            scope.budget.left -= 1
            try:
                return scope.bindings[name]
            except KeyError:
                raise EvaluationError(f"the variable {name} has no value") from None

        return bound

    def _select(self, node: SelectExpr) -> Step:
        operand, field = self.build(node.operand), node.field
        if node.test:  # the presence test `has(operand.field)`
            return lambda scope: _has_field(operand(scope), field)
        if node.optional:

            def optional(scope: Activation) -> Value:
                scope.budget.left -= 1
                return _select_optional(operand(scope), field)

            return optional

        def select(scope: Activation) -> Value:
            scope.budget.left -= 1
            return _select_field(operand(scope), field)

        return select

    def _call(self, node: CallExpr) -> Step:
        arguments = tuple(map(self.build, node.arguments))
        if node.member and node.function in ("or", "orValue"):
            return _optional_or(*arguments, flat=node.function == "or")
        function, member = self.functions[node.function], node.member
        if node.function in CONVERSIONS and arguments[0] in self.constants:
            return self.constant(self._convert_constant(function, self.constants[arguments[0]]))
        if len(arguments) == 2:
            return _binary_call(function, member, *arguments)

        def call(scope: Activation) -> Value:
            values = [argument(scope) for argument in arguments]
            overload = function.choose(member, tuple(map(type, values)))
            if overload is None:
                raise _no_overload(function.name, *values)
            scope.budget.spend(overload.cost(values))
            return overload.run(*values)

        return call

    def _convert_constant(self, function: CelFunction, value: Value) -> Value:
        """Apply a type conversion to a constant at build time."""
        overload = function.choose(False, (type(value),))
        assert overload is not None, "the checker has tried it"
        return overload.run(value)

    def _logical(self, node: LogicalExpr) -> Step:
        """Build `&&` or `||`. `decides` is the operand value that short-circuits: True for `||`."""
        operands, decides = tuple(map(self.build, node.operands)), node.decides

        def logical(scope: Activation) -> bool:
            """An operand's error is raised only if no other operand determines the result."""
            failed: EvaluationError | None = None
            for operand in operands:
                try:
                    value = operand(scope)
                except EvaluationError as error:
                    failed = failed or error
                    continue
                if value is decides:
                    return node.decides
                if type(value) is not bool:
                    failed = failed or _no_overload("||" if decides else "&&", value)
            if failed is not None:
                raise failed
            return not decides

        return logical

    def _conditional(self, node: ConditionalExpr) -> Step:
        condition, if_true, if_false = map(self.build, (node.condition, node.yes, node.no))

        def conditional(scope: Activation) -> Value:
            value = condition(scope)
            if type(value) is not bool:
                raise _no_overload("? :", value)
            return if_true(scope) if value else if_false(scope)

        return conditional

    def _list(self, node: ListExpr) -> Step:
        elements, optional = tuple(map(self.build, node.elements)), node.optional
        if not optional and all(element in self.constants for element in elements):
            return self.constant([self.constants[element] for element in elements])

        def build_list(scope: Activation) -> list[Value]:
            scope.budget.spend(LIST_COST)
            values = [element(scope) for element in elements]
            if not optional:
                return values
            return [
                value.value if position in optional else value
                for position, value in enumerate(values)
                if position not in optional or require_optional(value).present
            ]

        return build_list

    def _map(self, node: MapExpr) -> Step:
        entries = tuple((self.build(key), self.build(value)) for key, value in node.entries)
        optional, cost = node.optional, OBJECT_COST if node.type_name else MAP_COST
        constants = self.constants
        if not optional and all(key in constants and value in constants for key, value in entries):
            return self.constant({constants[key]: constants[value] for key, value in entries})

        def build_map(scope: Activation) -> dict[Value, Value]:
            scope.budget.spend(cost)
            result: dict[Value, Value] = {}
            for position, (key, value) in enumerate(entries):
                name, entry_value = comprehensions.check_key(key(scope)), value(scope)
                if position not in optional:
                    result[name] = entry_value
                elif require_optional(entry_value).present:
                    result[name] = entry_value.value
            return result

        return build_map

    def _build_in_scope(
        self, names: tuple[str, ...], nodes: tuple[Node | None, ...]
    ) -> tuple[tuple[int, ...], list[Step | None]]:
        """Allocate slots for `names`, and build `nodes` with those variables in scope."""
        outer = dict(self.visible)
        first = max(outer.values(), default=-1) + 1  # shadowed variables keep their slots
        slots = tuple(range(first, first + len(names)))
        self.visible.update(zip(names, slots, strict=True))
        self.slots = max(self.slots, first + len(names))
        steps = [self.build(node) if node is not None else None for node in nodes]
        self.visible = outer
        return slots, steps

    def _loop(self, node: ComprehensionExpr) -> Step:
        collection = self.build(node.over)
        slots, (condition, body) = self._build_in_scope(node.names, (node.condition, node.body))
        run = comprehensions.MACROS[node.macro]

        def loop(scope: Activation) -> Value:
            scope.budget.left -= 1
            return run(scope, collection(scope), slots, condition, body)

        return loop

    def _bind(self, node: BindExpr) -> Step:
        """Build an `optMap` or `optFlatMap` macro."""
        optional = self.build(node.optional)
        (slot,), (body,) = self._build_in_scope((node.name,), (node.body,))
        assert body is not None, "a body is always there"
        flat = node.flat

        def bind(scope: Activation) -> Value:
            optional_value = optional(scope)
            if type(optional_value) is not CelOptional:
                raise _no_overload("optMap", optional_value)
            if not optional_value.present:
                return NOTHING
            scope.budget.left -= BIND_COST
            scope.slots[slot] = optional_value.value
            return body(scope) if flat else CelOptional(body(scope))

        return bind


def _binary_call(function: CelFunction, member: bool, first: Step, second: Step) -> Step:
    """Build a call with two arguments. This is a fast path, because most calls are operators."""
    choose, name = function.choose, function.name

    def call(scope: Activation) -> Value:
        operand, other = first(scope), second(scope)
        overload = choose(member, (type(operand), type(other)))
        if overload is None:
            raise _no_overload(name, operand, other)
        scope.budget.spend(overload.cost((operand, other)))
        return overload.run(operand, other)

    return call


def _optional_or(step: Step, other: Step, *, flat: bool) -> Step:
    """Build `or` (if `flat`) or `orValue`.

    Both evaluate their argument only if the optional is empty.
    """

    def either(scope: Activation) -> Value:
        optional = step(scope)
        if type(optional) is not CelOptional:
            raise _no_overload("or", optional)
        if optional.present:
            return optional if flat else optional.value
        return other(scope)

    return either


def _no_overload(name: str, *values: Value) -> EvaluationError:
    type_names = ", ".join(type_of(value).name for value in values)
    return EvaluationError(f"{name.strip('_')} does not work on the types ({type_names})")


def _select_field(value: Value, field: str) -> Value:
    """Evaluate the field selection `value.field`."""
    if type(value) is LazyObject:
        return value.read(field)
    if type(value) is CelOptional:
        return _select_optional(value, field)
    if type(value) is dict:
        if field in value:
            return value[field]
        raise EvaluationError(f"the key {field!r} is missing")
    raise EvaluationError(f"a value of type {type_of(value).name} has no field {field!r}")


def _has_field(value: Value, field: str) -> bool:
    if type(value) is LazyObject:
        return field in value.names
    if type(value) is CelOptional:
        return value.present and _has_field(value.value, field)
    if type(value) is not dict:
        raise EvaluationError(f"a value of type {type_of(value).name} has no field {field!r}")
    return field in value


def _select_optional(value: Value, field: str) -> CelOptional:
    if type(value) is CelOptional:
        return _select_optional(value.value, field) if value.present else NOTHING
    return CelOptional(_select_field(value, field)) if _has_field(value, field) else NOTHING
