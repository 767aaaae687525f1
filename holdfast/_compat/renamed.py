"""Keep the Python names of earlier Holdfast releases working, as listed in `renamed.toml`.

`holdfast._compat.import_hook` calls this module when a program asks for a module or a top-level
name that does not exist. An old name resolves to the current object, with a DeprecationWarning.

The use of an old method, field or keyword argument cannot be intercepted, so the hook has
`adapt_module` restore them as each module is imported.
"""

from __future__ import annotations

import dis
import functools
import importlib
import importlib.util
import inspect
import operator
import pkgutil
import sys
import tomllib
import warnings
from collections.abc import Callable, Iterator, Mapping
from importlib.abc import InspectLoader
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType
from typing import Any

_PREFIX = "holdfast."
_REMOVED = "holdfast._compat.removed"
"""The start of the names of the modules that exist only for programs of earlier releases."""
_TABLE = Path(__file__).with_suffix(".toml")


@functools.cache
def table() -> dict[str, dict[str, Any]]:
    """Return the contents of `renamed.toml`, whose header describes the format."""
    return tomllib.loads(_TABLE.read_text(encoding="utf-8"))


@functools.cache
def _texts_by_header() -> dict[str, str]:
    parts = (part.partition("]\n") for part in _TABLE.read_text(encoding="utf-8").split("\n["))
    return {header: text for header, _, text in parts}


@functools.cache
def _parse(header: str) -> dict[str, Any]:
    """Parse one table. The whole file would add a tenth of a second to a program's start."""
    return tomllib.loads(_texts_by_header().get(header, ""))


def _section(section: str, module: str) -> Any:
    """Return a module's entry in one section of `renamed.toml`, or {} if it has none."""
    name = module.removeprefix(_PREFIX)
    return _parse(section).get(name, {}) if section == "modules" else _parse(f'{section}."{name}"')


def find_module(name: str) -> ModuleSpec | None:
    """Return a spec that stands in for a moved module, or None if no release had that module."""
    current = _section("modules", name)
    if not current:
        return None
    return ModuleSpec(name, _MovedModuleLoader(_PREFIX + current), is_package=_was_package(name))


def _was_package(name: str) -> bool:
    prefix = f"{name.removeprefix(_PREFIX)}."
    return any(old.startswith(prefix) for old in _parse("modules"))


def find_name(module: ModuleType, name: str) -> Any:
    """Return the object that a module used to have under a name, or raise AttributeError."""
    old_module = module.__name__
    if name == "__path__" and _was_package(old_module):
        return []
    if current := _section("names", old_module).get(name):
        current_module, _, current_name = current.rpartition(":")
        current_module = current_module or _section("modules", old_module) or old_module
        current_module = _PREFIX + current_module.removeprefix(_PREFIX)
        is_replaced = current_name[:1].isalpha() and not current_module.startswith(_REMOVED)
        _warn(f"{old_module}.{name}", f"{current_module}.{current_name}" if is_replaced else "")
        owner = importlib.import_module(current_module)
        return getattr(owner, current_name) if current_name else owner
    if name in _section("constants", old_module):
        _warn(f"{old_module}.{name}", "")
        return _section("constants", old_module)[name]
    if _section("modules", f"{old_module}.{name}"):
        return importlib.import_module(f"{old_module}.{name}")
    raise AttributeError(f"module {old_module!r} has no attribute {name!r}")


def _warn(old: str, current: str) -> None:
    """Issue a DeprecationWarning for the line of the program that used the old name."""
    frame, level = inspect.currentframe(), 1
    while frame and frame.f_back and _is_import_machinery(frame.f_globals.get("__name__", "")):
        # The warnings module does not count the frames of importlib's bootstrap code.
        level += "importlib._bootstrap" not in frame.f_code.co_filename
        frame = frame.f_back
    message = f"{old} is deprecated" + (f"; use {current}" if current else "")
    warnings.warn(message, DeprecationWarning, stacklevel=level)


def _is_import_machinery(module: str) -> bool:
    return module in (__name__, "holdfast._compat.import_hook") or "importlib" in module


class _MovedModule(ModuleType):
    """A module under its old name. It forwards reads and writes to the current module."""

    _current: ModuleType

    def __getattr__(self, name: str) -> Any:
        if name == "__all__":
            public = [
                attribute for attribute in vars(self._current) if not attribute.startswith("_")
            ]
            names = getattr(self._current, "__all__", public)
            return [*names, *_section("names", self.__name__)]
        if name.startswith("__") or name == "_current":
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        try:
            return find_name(self, name)
        except AttributeError:
            return getattr(self._current, name)

    def __setattr__(self, name: str, value: object) -> None:
        # The import system sets the special attributes, and a package's submodules.
        if name.startswith("__") or isinstance(value, _MovedModule):
            if name not in _section("names", self.__name__):  # A function can hide its module.
                super().__setattr__(name, value)
            return
        module, _, current = _section("names", self.__name__).get(name, name).rpartition(":")
        owner = importlib.import_module(_PREFIX + module) if module else self._current
        setattr(owner, current, value)


class _MovedModuleLoader(InspectLoader):
    """Load a `_MovedModule`, or run the current module for `python -m OLD_NAME`."""

    def __init__(self, current: str) -> None:
        self._current = current

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _MovedModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        _warn(module.__name__, self._current)
        vars(module)["_current"] = importlib.import_module(self._current)

    def get_source(self, fullname: str) -> str:  # noqa: ARG002
        return f"import runpy; runpy.run_module({self._current!r}, None, '__main__', True)"


def adapt_module(module: ModuleType) -> None:
    """Restore the old members and parameters of a module that has just been executed."""
    for path, names in _section("optional", module.__name__).items():
        function = operator.attrgetter(path)(module)
        function.__defaults__ = (None,) * len(names) + (function.__defaults__ or ())
    _wrap_functions(module, "keywords", _accept_keywords)
    _wrap_functions(module, "inserted", _accept_omission)
    _wrap_functions(module, "overloads", _accept_overload)
    for class_name, shapes in _section("tuples", module.__name__).items():
        _accept_shorter_unpacking(getattr(module, class_name), shapes)
    for class_name, members in _section("members", module.__name__).items():
        for old, current in members.items():
            descriptor = _RemovedMember if ":" in current else _RenamedMember
            setattr(getattr(module, class_name), old, descriptor(class_name, old, current))


def _accept_shorter_unpacking(named_tuple: Any, shapes: list[int | str]) -> None:
    """Let a named tuple that has gained fields be unpacked into as many names as it used to have.

    Releases disagree on the number, so only the caller's instruction can tell which one it expects.
    A shape is a number of leading fields, or the fields' names if their order has changed.
    """
    names = (
        each.split() if isinstance(each, str) else named_tuple._fields[:each] for each in shapes
    )
    by_count = {len(fields): fields for fields in names}

    def iterate(self: tuple[Any, ...]) -> Iterator[Any]:
        caller = sys._getframe(1)  # noqa: SLF001
        operation, count = caller.f_code.co_code[caller.f_lasti : caller.f_lasti + 2]
        if operation == dis.opmap["UNPACK_SEQUENCE"] and count in by_count:
            _warn(f"Unpacking {named_tuple.__name__} into {count} names", "its attributes")
            return iter([getattr(self, name) for name in by_count[count]])
        return tuple.__iter__(self)

    named_tuple.__iter__ = iterate


def _wrap_functions(module: ModuleType, section: str, wrap: Callable[[Any, Any], Any]) -> None:
    """Replace each function that a section lists with `wrap(function, its entry)`."""
    for path, entry in _section(section, module.__name__).items():
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name) if class_name else module
        function = vars(owner)[name]
        if isinstance(function, staticmethod | classmethod):
            setattr(owner, name, type(function)(wrap(function.__func__, entry)))
        else:
            setattr(owner, name, wrap(function, entry))


def _accept_keywords(function: Callable[..., Any], keywords: Mapping[str, str]) -> Any:
    """Return a wrapper of a function that also accepts the old names of its parameters."""

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        for old in keywords.keys() & kwargs.keys():
            _warn(f"The argument {old} of {function.__qualname__}", keywords[old])
            kwargs[keywords[old]] = kwargs.pop(old)
        return function(*args, **kwargs)

    return _like(function, wrapper, old_keywords=keywords)


def _accept_omission(function: Callable[..., Any], entry: list[str]) -> Any:
    """Return a wrapper that skips an inserted parameter if its position holds another type."""
    name, type_name = entry
    expected = pkgutil.resolve_name(type_name)
    parameters = dict(inspect.signature(function).parameters)
    position = list(parameters).index(name)
    default = parameters.pop(name).default

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        if len(args) > position and not isinstance(args[position], expected):
            _warn(f"This order of the arguments of {function.__qualname__}", "keyword arguments")
            args = (*args[:position], kwargs.pop(name, default), *args[position:])
        return function(*args, **kwargs)

    return _like(function, wrapper, old_signature=lambda: inspect.Signature([*parameters.values()]))


def _accept_overload(function: Callable[..., Any], adapter_name: str) -> Any:
    """Return a wrapper that hands the calls that fit an earlier signature to its adapter."""

    def adapter() -> Callable[..., Any]:
        return functools.partial(pkgutil.resolve_name(f"{_REMOVED}_calls:{adapter_name}"), function)

    @functools.cache
    def old_signature() -> inspect.Signature:
        return inspect.signature(adapter())

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        try:
            old_signature().bind(*args, **kwargs)
        except TypeError:
            pass
        else:
            if (result := adapter()(*args, **kwargs)) is not NotImplemented:
                _warn(f"Calling {function.__qualname__} with these arguments", "")
                return result
        return function(*args, **kwargs)

    return _like(function, wrapper, old_signature=old_signature)


def _like(function: Callable[..., Any], wrapper: Callable[..., Any], **attributes: object) -> Any:
    """Make a wrapper look like its function. `attributes` describe the old calls that it takes."""

    async def coroutine(*args: Any, **kwargs: Any) -> Any:
        return await wrapper(*args, **kwargs)

    adapted: Any = coroutine if inspect.iscoroutinefunction(function) else wrapper
    vars(functools.update_wrapper(adapted, function)).update(attributes)
    return adapted


class _RenamedMember:
    """A descriptor that forwards the old name of a method or field to the current one."""

    def __init__(self, class_name: str, old: str, current: str) -> None:
        self._old = f"{class_name}.{old}"
        self.current_name = current
        self._advice = "" if current.startswith("_") else current

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None:  # No warning, because `abc` and `inspect` read every member.
            return getattr(owner, self.current_name, self)
        _warn(self._old, self._advice)
        return getattr(instance, self.current_name)

    def __set__(self, instance: object, value: object) -> None:
        _warn(self._old, self._advice)
        setattr(instance, self.current_name, value)


class _RemovedMember:
    """A descriptor that forwards to the function or property at "module:name", imported on use."""

    def __init__(self, class_name: str, old: str, location: str) -> None:
        self._old = f"{class_name}.{old}"
        self._module, _, self._name = location.partition(":")

    def __get__(self, instance: object, owner: type) -> Any:
        return self._load().__get__(instance, owner)

    def __set__(self, instance: object, value: object) -> None:
        self._load().__set__(instance, value)

    def _load(self) -> Any:
        _warn(self._old, "")
        return getattr(importlib.import_module(_PREFIX + self._module), self._name)
