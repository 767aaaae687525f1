"""Check that the names, class members and signatures of a released commit still work.

    python -m tests.released.python_names [COMMIT...]

It prints one line for each difference that would break a program. It needs a process of its own,
because it imports every module under each name that the module ever had.
"""

from __future__ import annotations

import dis
import gc
import importlib
import inspect
import io
import sys
import tarfile
import warnings
from collections.abc import Iterator, Mapping, Sequence
from inspect import Parameter
from pathlib import Path
from typing import Any

from tests.released import commits, declarations
from tests.released.declarations import Declaration
from tests.tidy.source import PARTS

_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def released_modules(commit: str) -> Iterator[tuple[str, list[Declaration]]]:
    """Yield the name, without "holdfast.", and the declarations of each module of a commit."""
    with tarfile.open(fileobj=io.BytesIO(commits.archive(commit))) as archive:
        for member in archive:
            path = Path(member.name)
            if path.suffix not in (".py", ".proto") or not (file := archive.extractfile(member)):
                continue
            name, text = ".".join(path.with_suffix("").parts), file.read().decode()
            if name.startswith("proto.holdfast."):
                yield f"{name.removeprefix('proto.holdfast.')}_pb2", declarations.of_proto(text)
            elif path.parts[0] in PARTS:
                found = declarations.of_python(text, is_package=path.stem == "__init__")
                yield name.removesuffix(".__init__"), found
            elif path.parent == Path("holdfast") and not path.stem.startswith("_"):
                yield path.stem, declarations.of_python(text)


def difference(module: object, released: Declaration) -> str:
    """Return how a module breaks the users of a released declaration, or "" if it does not."""
    *classes, name = released.path.split(".")
    owner: Any = module
    for class_name in classes:
        if (owner := getattr(owner, class_name, None)) is None:
            return ""  # The class's own declaration reports that.
    if classes:
        name = getattr(inspect.getattr_static(owner, name, None), "current_name", name)
    if not hasattr(owner, name):
        return "" if classes and has_field(owner, name) else "is missing"
    if released.parameters is None:
        return ""
    current = getattr(owner, name)
    if not callable(current):
        return "is not callable"
    if _is_async(current) != released.is_async:
        return "is no longer async" if released.is_async else "has become async"
    parameters = list(inspect.signature(current).parameters.values())
    if classes and parameters and parameters[0].name == "self":
        del parameters[0]
    keywords = _old_keywords(current)
    reason = _signature_difference(released.parameters, parameters, keywords)
    function = current.__init__ if inspect.isclass(current) else current
    if reason and hasattr(function, "old_signature"):
        old = [item for item in function.old_signature().parameters.values() if item.name != "self"]
        reason = _signature_difference(released.parameters, old, keywords)
    if released.is_tuple and not reason:
        return _unpacking_difference(current, len(released.parameters))
    return reason


def _unpacking_difference(current: Any, count: int) -> str:
    try:
        value = current._make(current._fields)
        exec(f"[{'_, ' * count}] = value", {"value": value})
    except (AttributeError, ValueError):
        return f"cannot be unpacked into {count} names"
    return ""


def has_field(owner: type, name: str) -> bool:
    """Return whether a class annotates an attribute, or its constructor sets it."""
    for base in getattr(owner, "__mro__", ()):
        code = getattr(inspect.unwrap(vars(base).get("__init__", id)), "__code__", None)
        steps = dis.get_instructions(code) if code else ()
        if name in inspect.get_annotations(base) or any(
            (step.opname, step.argval) == ("STORE_ATTR", name) for step in steps
        ):
            return True
    return False


def _is_async(function: Any) -> bool:
    function = inspect.unwrap(function)
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def _old_keywords(current: Any) -> dict[str, str]:
    functions = (current.__new__, current.__init__) if inspect.isclass(current) else (current,)
    tables = (getattr(function, "old_keywords", {}) for function in functions)
    return {old: new for table in tables for old, new in table.items()}


def _signature_difference(
    released: Sequence[Parameter], current: Sequence[Parameter], renamed: Mapping[str, str]
) -> str:
    """Return why a call that the released parameters allowed now fails or means something else."""
    by_name = {parameter.name: parameter for parameter in current}
    by_position = dict(enumerate(item for item in current if item.kind in _POSITIONAL))
    always_given = set()
    for position, old in enumerate(released):
        if old.kind in _VARIADIC:
            new = next((parameter for parameter in current if parameter.kind is old.kind), None)
        elif old.kind is old.POSITIONAL_ONLY or old.name.startswith("_"):
            new = by_position.get(position)
        else:
            new = by_name.get(renamed.get(old.name, "")) or by_name.get(old.name)
        if old.name.startswith("_") and old.default is not old.empty:
            continue
        if new is None or (new.kind is new.POSITIONAL_ONLY and old.kind is not new.kind):
            return f"has no parameter {old.name}"
        if old.kind in _POSITIONAL and by_position.get(position) is not new:
            return f"takes {old.name} in another position"
        if old.default is old.empty:
            always_given.add(new.name)
    for new in current:
        if new.default is new.empty and new.kind not in _VARIADIC and new.name not in always_given:
            return f"requires {new.name}"
    return ""


def differences(commit: str) -> Iterator[tuple[str, str]]:
    """Yield the full name of everything in a commit that no longer works, and the reason."""
    released = dict(released_modules(commit))
    by_origin = {(name, item.path): item for name, items in released.items() for item in items}
    # Packages are checked again, because importing a submodule can replace one of their names.
    for name in (*released, *sorted({name.rpartition(".")[0] for name in released} & {*released})):
        try:
            module = importlib.import_module(f"holdfast.{name}")
        except ImportError:
            yield name, "cannot be imported"
            continue
        for item in released[name]:
            if reason := difference(
                module, by_origin.get(item.origin, item)._replace(path=item.path)
            ):
                yield f"{name}.{item.path}", reason


def main(releases: Sequence[str]) -> None:
    """Print each difference as the commit, the name and the reason."""
    warnings.simplefilter("ignore", DeprecationWarning)
    gc.disable()  # The syntax trees cause many collections, and have no cycles.
    for commit in releases:
        for name, reason in dict(differences(commit)).items():
            sys.stdout.write(f"{commit} {name} {reason}\n")


if __name__ == "__main__":
    main(sys.argv[1:] or commits.RELEASES)
