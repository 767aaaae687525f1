"""The CEL type checker, which rejects invalid expressions and infers the type of valid ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from holdfast.control.cel import literals
from holdfast.control.cel.errors import CompileError, EvaluationError
from holdfast.control.cel.functions.library import Functions, Overload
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
from holdfast.control.cel.types import (
    BOOL,
    DYN,
    INT,
    CelType,
    common_type,
    list_of,
    map_of,
    optional_of,
    resolve,
    unify,
)
from holdfast.control.cel.values import type_of

Types = Mapping[str, CelType]
"""CEL types by name, such as those of the variables in scope."""


class TypeChecker:
    """Type-checks a syntax tree against the variables in scope. Its methods raise CompileError."""

    def __init__(self, source: str, functions: Functions, objects: Types) -> None:
        self.source, self.functions = source, functions
        self.objects = objects  # types that can be constructed, as in Object{spec: …}
        self.types: dict[int, CelType] = {}  # the type of each checked node, by id()
        self.mixed = False  # inside the arguments of format(), where lists may mix types
        self.methods: dict[type, Callable[..., CelType]] = {
            LiteralExpr: self._literal,
            IdentExpr: self._name,
            SelectExpr: self._select,
            CallExpr: self._call,
            LogicalExpr: self._logical,
            ConditionalExpr: self._conditional,
            ListExpr: self._list,
            MapExpr: self._map,
            ComprehensionExpr: self._loop,
            BindExpr: self._bind,
        }

    def check(self, node: Node, scope: Types) -> CelType:
        """Return the type of `node`, given the types of the variables in scope."""
        node_type = self.types[id(node)] = self.methods[type(node)](node, scope)
        return node_type

    def _error(self, message: str, node: Node) -> CompileError:
        return CompileError(message, self.source, node.at)

    def _literal(self, node: LiteralExpr, _: Types) -> CelType:
        return type_of(node.value)

    def _name(self, node: IdentExpr, scope: Types) -> CelType:
        if node.name not in scope:
            available = ", ".join(
                sorted(variable for variable in scope if not variable.startswith("@"))
            )
            raise self._error(
                f"there is no variable {node.name!r}; available: {available or 'none'}", node
            )
        return scope[node.name]

    def _select(self, node: SelectExpr, scope: Types) -> CelType:
        operand = self.check(node.operand, scope)
        inner_type = operand.parameters[0] if operand.name == "optional_type" else operand
        field_type = self._field(inner_type, node)
        if node.test:  # `has(a.b)`
            return BOOL
        return optional_of(field_type) if node.optional or inner_type is not operand else field_type

    def _field(self, operand: CelType, node: SelectExpr) -> CelType:
        if operand.fields is not None:
            if node.field not in operand.fields:
                raise self._error(f"undefined field {node.field!r}", node)
            return operand.fields[node.field]
        if operand.name == "map":
            return operand.parameters[1]
        if operand != DYN:
            raise self._error(
                f"a value of type {operand} has no fields, such as {node.field!r}", node
            )
        return DYN

    def _call(self, node: CallExpr, scope: Types) -> CelType:
        function = self.functions.get(node.function)
        if function is None:
            raise self._error(f"there is no function {node.function!r}", node)
        was_mixed, self.mixed = self.mixed, self.mixed or node.function == "format"
        arguments = [self.check(argument, scope) for argument in node.arguments]
        self.mixed = was_mixed
        results = []
        for overload in function.overloads:
            result = _overload_result(overload, node.member, arguments)
            if result is not None:
                results.append(result)
        if not results:
            raise self._error(_no_overload(node, arguments), node)
        try:
            literals.check(node, self.functions, self.types)
        except EvaluationError as error:
            raise self._error(str(error), node) from None
        return results[0] if all(argument == results[0] for argument in results) else DYN

    def _logical(self, node: LogicalExpr, scope: Types) -> CelType:
        # `node.decides` is the operand value that short-circuits: true for `||`, false for `&&`.
        for operand in node.operands:
            self._condition(operand, scope, "||" if node.decides else "&&")
        return BOOL

    def _condition(self, node: Node, scope: Types, operator: str) -> None:
        node_type = self.check(node, scope)
        if not unify(BOOL, node_type, {}):
            raise self._error(f"{operator} takes a bool, not a value of type {node_type}", node)

    def _conditional(self, node: ConditionalExpr, scope: Types) -> CelType:
        self._condition(node.condition, scope, "? :")
        then_type, else_type = self.check(node.yes, scope), self.check(node.no, scope)
        result_type = common_type([then_type, else_type])
        if result_type is None:
            raise self._error(
                f"the branches of ? : have different types: {then_type} and {else_type}", node
            )
        return result_type

    def _elements(self, nodes: list[Node], optional: frozenset[int], scope: Types) -> CelType:
        """Return the common type of a literal's elements.

        `optional` has the indexes of the elements that are written as `?element`.
        """
        types: list[CelType] = []
        for position, node in enumerate(nodes):
            element_type = self.check(node, scope)
            if position in optional:
                if not unify(optional_of(CelType("A")), element_type, {}):
                    raise self._error(
                        f"?… takes an optional value, not one of type {element_type}", node
                    )
                element_type = element_type.parameters[0] if element_type.parameters else DYN
            types.append(element_type)
            if self.mixed:
                continue
            differs = element_type.name != types[0].name and position not in optional
            if common_type(types) is None or differs:
                raise self._error(
                    f"a literal's elements must have one type: expected {types[0]}, found "
                    f"{element_type}",
                    node,
                )
        return common_type(types) or DYN

    def _list(self, node: ListExpr, scope: Types) -> CelType:
        return list_of(self._elements(list(node.elements), node.optional, scope))

    def _map(self, node: MapExpr, scope: Types) -> CelType:
        if node.type_name:
            return self._object(node, scope)
        keys = self._elements([key for key, _ in node.entries], frozenset(), scope)
        values = self._elements([value for _, value in node.entries], node.optional, scope)
        return map_of(values, keys)

    def _object(self, node: MapExpr, scope: Types) -> CelType:
        object_type = self.objects.get(node.type_name)
        if object_type is None:
            raise self._error(f"there is no type {node.type_name!r}", node)
        for position, (key, value) in enumerate(node.entries):
            assert isinstance(key, LiteralExpr), "the parser makes names of fields literals"
            wanted = self._field(object_type, SelectExpr(key.at, node, key.value))
            optional = frozenset({0}) if position in node.optional else frozenset()
            value_type = self._elements([value], optional, scope)
            if not unify(wanted, value_type, {}):
                raise self._error(f"{key.value} is of type {wanted}, not {value_type}", value)
        return object_type

    def _loop(self, node: ComprehensionExpr, scope: Types) -> CelType:
        """Return the type of a comprehension, such as `all` or `map`."""
        range_type = self.check(node.over, scope)
        if range_type != DYN and range_type.name not in ("list", "map"):
            raise self._error(f"{node.macro}() needs a list or a map, not {range_type}", node)
        first, second = (
            range_type.parameters
            if range_type.name == "map"
            else (INT, *(range_type.parameters or (DYN,)))
        )
        if range_type == DYN:
            first = DYN
        single_type = first if range_type.name == "map" else second
        variable_types = (single_type,) if len(node.names) == 1 else (first, second)
        inner = {**scope, **dict(zip(node.names, variable_types, strict=True))}
        if node.condition is not None:
            self._condition(node.condition, inner, f"{node.macro}()")
        body = self.check(node.body, inner) if node.body is not None else single_type
        match node.macro:
            case "all" | "exists" | "exists_one":
                return BOOL
            case "transformMap":
                return map_of(body, first)
            case "transformMapEntry":
                return body
        return list_of(body)

    def _bind(self, node: BindExpr, scope: Types) -> CelType:
        """Return the type of an `optMap` or `optFlatMap` macro."""
        optional_type = self.check(node.optional, scope)
        if optional_type != DYN and optional_type.name != "optional_type":
            raise self._error(f"optMap() needs an optional value, not {optional_type}", node)
        inner = optional_type.parameters[0] if optional_type.parameters else DYN
        body = self.check(node.body, {**scope, node.name: inner})
        return body if node.flat else optional_of(body)


def _overload_result(overload: Overload, member: bool, arguments: list[CelType]) -> CelType | None:
    """Return the overload's result type for these arguments, or None if it does not match."""
    variables: dict[str, CelType] = {}
    if overload.member is not member or len(arguments) != len(overload.parameters):
        return None
    for parameter, argument in zip(overload.parameters, arguments, strict=True):
        if not unify(parameter, argument, variables):
            return None
    return resolve(overload.result, variables)


def _no_overload(node: CallExpr, arguments: list[CelType]) -> str:
    if node.member:
        inner = ", ".join(map(str, arguments[1:]))
        return f"{arguments[0]} has no function {node.function}({inner})"
    type_names = ", ".join(map(str, arguments))
    # Kubernetes' end-to-end tests match this sentence, "undefined field" and "Syntax error".
    return f"found no matching overload for '{node.function}' applied to '({type_names})'"
