"""Parse a CEL expression into a syntax tree, using precedence climbing.

Macros, whose arguments are expressions to apply to each element, are expanded into syntax nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable

from holdfast.control.cel.errors import CompileError
from holdfast.control.cel.lexer import RESERVED, CelToken, tokenize
from holdfast.control.cel.syntax import (
    BindExpr,
    CallExpr,
    ComprehensionExpr,
    ConditionalExpr,
    IdentExpr,
    ListExpr,
    LiteralExpr,
    LogicalExpr,
    Macro,
    MapExpr,
    Node,
    SelectExpr,
    depth,
)
from holdfast.control.cel.types import CelType
from holdfast.control.cel.values import INT_MAX

LENGTH_MAX = 20_000  # characters per expression
NESTING_MAX = 80  # nested brackets; each level takes five Python stack frames
DEPTH_MAX = 250  # the depth of the syntax tree
_PRECEDENCE = {
    "||": 1, "&&": 2, "==": 3, "!=": 3, "<": 3, "<=": 3, ">": 3, ">=": 3, "in": 3,
    "+": 4, "-": 4, "*": 5, "/": 5, "%": 5,
}  # fmt: skip
_TYPE_NAMES = frozenset({
    "bool", "int", "uint", "double", "string", "bytes", "list", "map", "null_type", "type",
    "optional_type", "google.protobuf.Timestamp", "google.protobuf.Duration", "net.IP", "net.CIDR",
    "kubernetes.URL", "kubernetes.Quantity", "kubernetes.Semver", "kubernetes.NamedFormat",
})  # fmt: skip
_FINAL_SEGMENTS = frozenset(name.rpartition(".")[2] for name in _TYPE_NAMES)
"""The last part of each dotted type name. It lets the parser rule out most names cheaply."""
Expand = Callable[[str, int, Node, tuple[Node, ...]], Node]
"""Builds a macro's node from the source text, the call's offset, its receiver and its arguments."""


def parse(source: str, functions: Container[str], variables: Iterable[str] = ()) -> Node:
    """Parse `source`, or raise CompileError.

    `functions` distinguishes a qualified function such as `sets.contains(…)` from a method call.
    `variables` distinguishes a dotted variable name from a field selection.
    """
    if len(source) > LENGTH_MAX:
        raise CompileError(f"an expression has at most {LENGTH_MAX:,} characters", source, 0)
    parser = _Parser(
        source, functions, frozenset(variable for variable in variables if "." in variable)
    )
    root = parser.expression()
    parser.expect("end")
    if depth(root) > DEPTH_MAX:
        raise CompileError("the expression is nested too deeply", source, 0)
    return root


def qualified_name(node: Node) -> str:
    """Return the qualified name `a.b.c` if the node is a plain chain of names, or else ""."""
    names: list[str] = []
    while isinstance(node, SelectExpr) and not (node.optional or node.test):
        names.append(node.field)
        node = node.operand
    return ".".join(reversed([*names, node.name])) if isinstance(node, IdentExpr) else ""


class _Parser:
    def __init__(self, source: str, functions: Container[str], variables: frozenset[str]) -> None:
        self.source, self.functions, self.variables = source, functions, variables
        self.final_segments = _FINAL_SEGMENTS | {name.rpartition(".")[2] for name in variables}
        self.tokens = tokenize(source)
        self.position, self.nesting = 0, 0

    @property
    def token(self) -> CelToken:
        return self.tokens[self.position]

    def take(self) -> CelToken:
        token = self.token
        self.position += token.kind != "end"
        return token

    def accept(self, kind: str) -> bool:
        matches = self.token.kind == kind
        self.position += matches
        return matches

    def expect(self, kind: str) -> CelToken:
        if self.token.kind != kind:
            actual = "the end" if self.token.kind == "end" else repr(self.token.text)
            wanted = {"name": "a name", "end": "an operator or the end"}.get(kind, repr(kind))
            raise self.error(f"expected {wanted}, found {actual}")
        return self.take()

    def error(self, message: str, at: int | None = None) -> CompileError:
        offset = self.token.at if at is None else at
        return CompileError(f"Syntax error: {message}", self.source, offset)

    def expression(self) -> Node:
        self.nesting += 1
        if self.nesting > NESTING_MAX:
            raise self.error("the expression is nested too deeply")
        node = self.binary(1)
        if self.token.kind == "?":
            offset = self.take().at
            if_true = self.binary(1)
            self.expect(":")
            node = ConditionalExpr(offset, node, if_true, self.expression())
        self.nesting -= 1
        return node

    def binary(self, weakest: int) -> Node:
        """Parse binary operators whose precedence is at least `weakest`."""
        left = self.unary()
        while (precedence := _PRECEDENCE.get(self.token.kind, 0)) >= weakest:
            token = self.take()
            right = self.binary(precedence + 1)
            if token.kind in ("&&", "||"):
                left = self.logical(token, left, right)
            else:
                name = "@in" if token.kind == "in" else f"_{token.kind}_"
                left = CallExpr(token.at, name, (left, right))
        return left

    def logical(self, token: CelToken, left: Node, right: Node) -> Node:
        """Flatten `a && b && c` into one node, since the operator is associative.

        The node's `decides` is the operand value that short-circuits: True for `||`.
        """
        decides = token.kind == "||"
        operands: list[Node] = []
        for operand in (left, right):
            if isinstance(operand, LogicalExpr) and operand.decides is decides:
                operands += operand.operands
            else:
                operands.append(operand)
        return LogicalExpr(token.at, tuple(operands), decides)

    def unary(self) -> Node:
        """Parse a value with its `!` or `-` prefixes.

        A minus before a numeric literal is folded into it, and the token's kind becomes "number".
        """
        operator, repeats = self.token, 0
        while operator.kind in ("!", "-") and self.accept(operator.kind):
            repeats += 1
        operand_token = self.token
        if repeats and operator.kind == "-" and type(operand_token.value) in (int, float):
            self.tokens[self.position] = operand_token._replace(
                kind="number", value=-operand_token.value
            )
            repeats -= 1
        node = self.chain(self.primary())
        return CallExpr(operator.at, f"{operator.kind}_", (node,)) if repeats % 2 else node

    def chain(self, node: Node) -> Node:
        """Parse the suffixes of a value: `.field`, `.call(…)` and `[index]`."""
        while True:
            offset = self.token.at
            if self.accept("."):
                optional = self.accept("?")
                name = self.take()
                if name.kind != "name":
                    raise self.error("expected the name of a field", name.at)
                if not optional and self.accept("("):
                    node = self.member_call(node, name)
                else:
                    node = self.known(SelectExpr(name.at, node, name.text, optional), name.text)
            elif self.accept("["):
                operator = "_[?_]" if self.accept("?") else "_[_]"
                node = CallExpr(offset, operator, (node, self.expression()))
                self.expect("]")
            elif self.token.kind == "{" and (type_name := qualified_name(node)):
                node = self.map_of(self.take().at, type_name)
            else:
                return node

    def known(self, node: Node, last: str) -> Node:
        """Return a type literal or a dotted variable if `node` names one, or else `node` itself.

        `last` is the final segment of the name.
        """
        name = qualified_name(node) if last in self.final_segments else ""
        if name in self.variables:
            return IdentExpr(node.at, name)
        return LiteralExpr(node.at, CelType(name)) if name in _TYPE_NAMES else node

    def member_call(self, target: Node, name: CelToken) -> Node:
        arguments = self.arguments()
        qualified = f"{qualified_name(target)}.{name.text}"
        if qualified in self.functions:
            return CallExpr(name.at, qualified, arguments)
        macro = MACROS.get((name.text, len(arguments)))
        if macro is not None:
            return macro(self.source, name.at, target, arguments)
        return CallExpr(name.at, name.text, (target, *arguments), member=True)

    def arguments(self) -> tuple[Node, ...]:
        """Parse call arguments up to the closing parenthesis."""
        nodes: list[Node] = []
        while not self.accept(")"):
            if nodes:
                self.expect(",")
            nodes.append(self.expression())
        return tuple(nodes)

    def primary(self) -> Node:
        token = self.take()
        match token.kind:
            case "literal" | "number":
                is_int = token.kind == "literal" and type(token.value) is int
                if is_int and token.value == INT_MAX + 1:
                    raise self.error(f"{token.text} does not fit into 64 bits", token.at)
                return LiteralExpr(token.at, token.value)
            case "(":
                node = self.expression()
                self.expect(")")
                return node
            case "[":
                return self.list_of(token.at)
            case "{":
                return self.map_of(token.at)
            case "." | "name":
                name = self.expect("name") if token.kind == "." else token
                if self.accept("("):
                    return self.call(name)
                if name.text in RESERVED:
                    raise self.error(f"{name.text!r} is a reserved word", name.at)
                return self.known(IdentExpr(name.at, name.text), name.text)
        actual = "the end" if token.kind == "end" else repr(token.text)
        raise self.error(f"expected a value, found {actual}", token.at)

    def call(self, name: CelToken) -> Node:
        arguments = self.arguments()
        if name.text != "has":
            return CallExpr(name.at, name.text, arguments)
        argument = arguments[0] if len(arguments) == 1 else None
        if isinstance(argument, SelectExpr) and not argument.optional:
            return SelectExpr(argument.at, argument.operand, argument.field, test=True)
        raise self.error("has() takes a field, as in has(object.spec)", name.at)

    def list_of(self, offset: int) -> Node:
        """Parse a list literal, after its opening bracket."""
        elements: list[Node] = []
        optional = set()
        while not self.accept("]"):
            if self.accept("?"):
                optional.add(len(elements))
            elements.append(self.expression())
            if self.token.kind != "]":
                self.expect(",")
        return ListExpr(offset, tuple(elements), frozenset(optional))

    def map_of(self, offset: int, type_name: str = "") -> Node:
        """Parse a map literal, or an object literal with this type name, after the brace."""
        entries: list[tuple[Node, Node]] = []
        optional = set()
        while not self.accept("}"):
            if self.accept("?"):
                optional.add(len(entries))
            field = self.expect("name") if type_name else None
            key = self.expression() if field is None else LiteralExpr(field.at, field.text)
            self.expect(":")
            entries.append((key, self.expression()))
            if self.token.kind != "}":
                self.expect(",")
        return MapExpr(offset, tuple(entries), frozenset(optional), type_name)


def _variable_name(source: str, node: Node) -> str:
    if not isinstance(node, IdentExpr):
        raise CompileError("a macro's variable must be a simple name", source, node.at)
    return node.name


def _loop(macro: Macro, variable_count: int, *, filters: bool, transforms: bool) -> Expand:
    """Return the expander of a comprehension. `variable_count` is its number of loop variables.

    The variables are followed by a predicate if `filters` is set, and by a transform if
    `transforms` is set.
    """

    def expand(source: str, offset: int, collection: Node, arguments: tuple[Node, ...]) -> Node:
        variables = tuple(
            _variable_name(source, argument) for argument in arguments[:variable_count]
        )
        if len(set(variables)) < variable_count:
            raise CompileError(f"{variables[0]!r} is the name of two variables", source, offset)
        condition = arguments[variable_count] if filters else None
        return ComprehensionExpr(
            offset, macro, collection, variables, condition, arguments[-1] if transforms else None
        )

    return expand


def _bind(*, flat: bool) -> Expand:
    """Return the expander of `optMap`, or of `optFlatMap` if `flat` is set."""

    def expand(source: str, offset: int, optional: Node, arguments: tuple[Node, ...]) -> Node:
        return BindExpr(offset, optional, _variable_name(source, arguments[0]), arguments[1], flat)

    return expand


def _sort_by(source: str, offset: int, collection: Node, arguments: tuple[Node, ...]) -> Node:
    keys = ComprehensionExpr(
        offset, "map", collection, (_variable_name(source, arguments[0]),), None, arguments[1]
    )
    return CallExpr(offset, "@sortByAssociatedKeys", (collection, keys), member=True)


MACROS: dict[tuple[str, int], Expand] = {
    ("all", 2): _loop("all", 1, filters=True, transforms=False),
    ("exists", 2): _loop("exists", 1, filters=True, transforms=False),
    ("exists_one", 2): _loop("exists_one", 1, filters=True, transforms=False),
    ("filter", 2): _loop("filter", 1, filters=True, transforms=False),
    ("map", 2): _loop("map", 1, filters=False, transforms=True),
    ("map", 3): _loop("map", 1, filters=True, transforms=True),
    ("all", 3): _loop("all", 2, filters=True, transforms=False),
    ("exists", 3): _loop("exists", 2, filters=True, transforms=False),
    ("exists_one", 3): _loop("exists_one", 2, filters=True, transforms=False),
    ("existsOne", 3): _loop("exists_one", 2, filters=True, transforms=False),
    ("transformList", 3): _loop("map", 2, filters=False, transforms=True),
    ("transformList", 4): _loop("map", 2, filters=True, transforms=True),
    ("transformMap", 3): _loop("transformMap", 2, filters=False, transforms=True),
    ("transformMap", 4): _loop("transformMap", 2, filters=True, transforms=True),
    ("transformMapEntry", 3): _loop("transformMapEntry", 2, filters=False, transforms=True),
    ("transformMapEntry", 4): _loop("transformMapEntry", 2, filters=True, transforms=True),
    ("optMap", 2): _bind(flat=False),
    ("optFlatMap", 2): _bind(flat=True),
    ("sortBy", 2): _sort_by,
}
"""The macro expanders, by name and argument count."""
