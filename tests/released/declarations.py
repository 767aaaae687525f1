"""List what a module's source offers to other programs: names, class members and signatures.

The source is parsed and not imported, so a release needs neither a build nor its dependencies.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from inspect import Parameter
from typing import NamedTuple

_PRIVATE = re.compile(r"(^|\.)_(?!_\w+__$)|^__|\.__(slots|post_init|init|new)__$|^log$")
_Function = ast.FunctionDef | ast.AsyncFunctionDef


class Declaration(NamedTuple):
    """A top-level name, or a member of a class."""

    path: str
    """The name within its module, such as "Client.get"."""
    parameters: tuple[Parameter, ...] | None = None
    """Those of a function, method or constructor, without `self`. Each default is `...`."""
    is_async: bool = False
    origin: tuple[str, str] | None = None
    """The module and name from which a package imports it."""
    is_tuple: bool = False
    """Whether it is a named tuple, which programs may unpack."""


def of_proto(text: str) -> list[Declaration]:
    """Return the top-level messages and enums of a .proto file."""
    return [Declaration(name) for name in re.findall(r"(?m)^(?:message|enum) (\w+)", text)]


def of_python(text: str, *, is_package: bool = False) -> list[Declaration]:
    """Return a module's public declarations. A package also offers its imports from Holdfast."""
    body = ast.parse(text).body
    found = [*_listed(body), *(_imported(body) if is_package else ()), *_declared(body, "")]
    by_path = {declaration.path: declaration for declaration in found}
    return [declaration for path, declaration in by_path.items() if not _PRIVATE.search(path)]


def _listed(body: list[ast.stmt]) -> Iterator[Declaration]:
    for node in body:
        for item in ast.walk(node) if "__all__" in _assigned(node) else ():
            if isinstance(item, ast.Constant):
                yield Declaration(str(item.value))


def _imported(body: list[ast.stmt]) -> Iterator[Declaration]:
    for node in body:
        if isinstance(node, ast.ImportFrom) and node.module and node.module.startswith("holdfast."):
            module = node.module.removeprefix("holdfast.")
            for alias in node.names:
                yield Declaration(alias.asname or alias.name, origin=(module, alias.name))


def _declared(body: list[ast.stmt], prefix: str) -> Iterator[Declaration]:
    for node in body:
        if isinstance(node, ast.ClassDef):
            path = prefix + node.name
            is_tuple = "NamedTuple" in map(ast.unparse, node.bases)
            yield Declaration(path, _constructor(node), is_tuple=is_tuple)
            yield from (Declaration(f"{path}.{name}") for name in _instance_attributes(node))
            yield from _declared(node.body, f"{path}.")
        elif not isinstance(node, _Function):
            yield from (Declaration(prefix + name) for name in _assigned(node))
        elif _is_decorated(node, r"property|\.setter|\.command|\.group"):
            yield Declaration(prefix + node.name)
        else:
            has_self = bool(prefix) and not _is_decorated(node, "staticmethod")
            is_async = isinstance(node, ast.AsyncFunctionDef)
            yield Declaration(prefix + node.name, _parameters(node.args)[has_self:], is_async)


def _assigned(node: ast.stmt) -> list[str]:
    if not isinstance(node, ast.Assign | ast.AnnAssign):
        return []
    targets = node.targets if isinstance(node, ast.Assign) else [node.target]
    names = (item for target in targets for item in ast.walk(target) if isinstance(item, ast.Name))
    return [name.id for name in names if isinstance(name.ctx, ast.Store)]


def _is_decorated(node: _Function | ast.ClassDef, pattern: str) -> bool:
    return any(re.search(pattern, ast.unparse(decorator)) for decorator in node.decorator_list)


def _initializer(node: ast.ClassDef) -> ast.FunctionDef | None:
    functions = (item for item in node.body if isinstance(item, ast.FunctionDef))
    return next((function for function in functions if function.name == "__init__"), None)


def _instance_attributes(node: ast.ClassDef) -> Iterator[str]:
    for item in ast.walk(_initializer(node) or ast.Pass()):
        match item:
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                yield name


def _constructor(node: ast.ClassDef) -> tuple[Parameter, ...] | None:
    """Return a constructor's parameters, or None if they depend on a base class."""
    if initializer := _initializer(node):
        return _parameters(initializer.args)[1:]
    bases = [base for base in map(ast.unparse, node.bases) if not base.startswith("Generic")]
    if bases != ["NamedTuple"] and (bases or not _is_decorated(node, "dataclass")):
        return None
    parameters, by_keyword = [], _is_decorated(node, "kw_only=True")
    for item in node.body:
        if not isinstance(item, ast.AnnAssign):
            continue
        annotation = ast.unparse(item.annotation)
        value = ast.unparse(item.value) if item.value else ""
        if "KW_ONLY" in annotation:
            by_keyword = True
        elif "ClassVar" not in annotation and "init=False" not in value:
            is_optional = "default" in value if value.startswith("field(") else bool(value)
            is_keyword = by_keyword or "kw_only=True" in value
            kind = Parameter.KEYWORD_ONLY if is_keyword else Parameter.POSITIONAL_OR_KEYWORD
            default = ... if is_optional else Parameter.empty
            parameters.append(Parameter(ast.unparse(item.target), kind, default=default))
    return tuple(sorted(parameters, key=lambda each: each.kind))  # Keyword-only fields come last.


def _parameters(node: ast.arguments) -> tuple[Parameter, ...]:
    positional = node.posonlyargs + node.args
    optional = positional[len(positional) - len(node.defaults) :]
    optional += [arg for arg, value in zip(node.kwonlyargs, node.kw_defaults, strict=True) if value]
    by_kind = {
        Parameter.POSITIONAL_ONLY: node.posonlyargs,
        Parameter.POSITIONAL_OR_KEYWORD: node.args,
        Parameter.VAR_POSITIONAL: [node.vararg] if node.vararg else [],
        Parameter.KEYWORD_ONLY: node.kwonlyargs,
        Parameter.VAR_KEYWORD: [node.kwarg] if node.kwarg else [],
    }
    return tuple(
        Parameter(argument.arg, kind, default=... if argument in optional else Parameter.empty)
        for kind, arguments in by_kind.items()
        for argument in arguments
    )
