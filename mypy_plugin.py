"""A mypy plugin that derives the class of an API object from the name of its resource.

`view.get("pods", ...)` becomes `CacheEntry[Pod] | None`, and `await client.get(BACKUPS, ...)`
becomes `Backup`. The resource must be a string literal, or a module's constant that is set to one.
The classes come from the table of kinds, so a new kind needs no change here. If a cache entry's
kind is unknown, its metadata is still checked.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

from mypy import nodes, types
from mypy.plugin import AttributeContext, MethodContext, Plugin

from holdfast.api import kinds

CHECKED_PATHS = re.compile(r"holdfast/(\w+/features|control/planning/diagnosis)/")
"""The files to which the plugin applies."""

_CLIENT_CALL = re.compile(r"holdfast\.api\.client\.client\.Client\.(get|list|create|update|patch)")
_CACHE_READ = re.compile(r"holdfast\.[\w.]+\.(get|list|by_index|current)")
_ENTRY_MESSAGE = "holdfast.control.cache.entries.CacheEntry.message"
_UNKNOWN_OBJECT = "holdfast.api.messages.UnknownObject"
_IMPORT_PRIORITY = 10  # mypy's priority for `import x` at the top of a module


class ApiObjectPlugin(Plugin):
    """Replaces Any in the results of the cache and the client."""

    def get_additional_deps(self, file: nodes.MypyFile) -> list[tuple[int, str, int]]:
        """Make mypy load the classes, which a file need not import to read their objects."""
        if not CHECKED_PATHS.search(file.path):
            return []
        modules = {name.rpartition(".")[0] for name in (*_classes().values(), _UNKNOWN_OBJECT)}
        return [(_IMPORT_PRIORITY, module, -1) for module in sorted(modules)]

    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], types.Type] | None:
        is_typed = _CLIENT_CALL.fullmatch(fullname) or _CACHE_READ.fullmatch(fullname)
        return self._result_type if is_typed else None

    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], types.Type] | None:
        return self._message_type if fullname == _ENTRY_MESSAGE else None

    def _result_type(self, call: MethodContext) -> types.Type:
        declared = call.default_return_type
        arguments = dict(zip(call.callee_arg_names, call.args, strict=True))
        resource = arguments.get("resource")
        if not resource or arguments.get("subresource") or not CHECKED_PATHS.search(call.api.path):
            return declared
        name = _classes().get(self._string(resource[0]))
        if name is None or _is_any(declared):  # A bare Any may also stand for None or an entry.
            return declared
        return _replace_any(declared, self._instance(name))

    def _message_type(self, read: AttributeContext) -> types.Type:
        if _is_any(read.default_attr_type) and CHECKED_PATHS.search(read.api.path):
            return self._instance(_UNKNOWN_OBJECT)
        return read.default_attr_type

    def _string(self, expression: nodes.Expression) -> str:
        """Return the value of a literal or a constant, or "" for any other expression."""
        if isinstance(expression, nodes.StrExpr):
            return expression.value
        if isinstance(expression, nodes.RefExpr):
            module, _, name = expression.fullname.rpartition(".")
            if module.startswith("holdfast."):
                return _constants(module).get(name, "")
        return ""

    def _instance(self, name: str) -> types.Instance:
        symbol = self.lookup_fully_qualified(name)
        assert symbol is not None and isinstance(symbol.node, nodes.TypeInfo), name
        return types.Instance(symbol.node, [])


@cache
def _classes() -> dict[str, str]:
    """Return the full name of each built-in resource's message class."""
    messages = {kind.resource: kind.message for kind in kinds.all_kinds() if kind.built}
    return {resource: f"{cls.__module__}.{cls.__name__}" for resource, cls in messages.items()}


@cache
def _constants(module: str) -> dict[str, str]:
    """Return a module's constants. mypy itself keeps only the values of those that are Final."""
    # The path in mypy's cache is wrong after a clone has been moved.
    base = Path(__file__).parent.joinpath(*module.split("."))
    path = base / "__init__.py" if base.is_dir() else base.with_suffix(".py")
    constants = {}
    for statement in ast.parse(path.read_bytes()).body if path.exists() else ():
        match statement:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                pairs = list(zip(targets, values, strict=False))
            case ast.Assign([target], value):
                pairs = [(target, value)]
            case _:
                continue
        for target, value in pairs:
            if isinstance(target, ast.Name) and isinstance(value, ast.Constant):
                constants[target.id] = str(value.value)
    return constants


def _is_any(declared: types.Type) -> bool:
    return isinstance(types.get_proper_type(declared), types.AnyType)


def _replace_any(declared: types.Type, message: types.Instance) -> types.Type:
    """Put `message` in the place of Any, descending into the last argument of generic types."""
    match proper := types.get_proper_type(declared):
        case types.AnyType():
            return message
        case types.UnionType(items=items):
            return types.UnionType([_replace_any(item, message) for item in items])
        case types.Instance(args=[*others, last]):
            return proper.copy_modified(args=[*others, _replace_any(last, message)])
        case types.TupleType(items=items, partial_fallback=named) if named.args:
            items = [_replace_any(item, message) for item in items]
            return proper.copy_modified(items=items, fallback=named.copy_modified(args=[message]))
    return declared


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin's class. mypy calls this."""
    return ApiObjectPlugin
