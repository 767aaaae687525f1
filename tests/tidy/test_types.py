"""The features annotate API objects with their protobuf classes, so that mypy checks each field."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from tests.tidy.source import product

OBJECT_NAMES = {"claim", "message", "metadata", "new", "obj", "old", "pod", "workload"}
OBJECT_MEMBERS = {"metadata", "spec", "status", "CopyFrom"}


def untyped_objects(tree: ast.AST) -> Iterator[ast.arg]:
    """Yield the parameters of type Any that are named or used like API objects."""
    for function in ast.walk(tree):
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        for parameter in (*function.args.args, *function.args.kwonlyargs):
            annotation = parameter.annotation and ast.unparse(parameter.annotation)
            if annotation in ("Any", "Any | None") and is_object(parameter.arg, function):
                yield parameter


def is_object(name: str, function: ast.AST) -> bool:
    return name in OBJECT_NAMES or any(
        node.attr in OBJECT_MEMBERS and ast.unparse(node.value) == name
        for node in ast.walk(function)
        if isinstance(node, ast.Attribute)
    )


def test_objects_are_told_apart_from_json() -> None:
    tree = ast.parse("def f(pod: Any, a: Any, tree: Any, b: Pod): a.spec, tree.get('spec'), b.spec")
    assert [parameter.arg for parameter in untyped_objects(tree)] == ["pod", "a"]


def test_features_take_no_api_object_as_any() -> None:
    found = [
        f"{source.path}:{parameter.lineno} {parameter.arg}"
        for source in product()
        if {"features", "applications"} & {*source.path.parts}
        for parameter in untyped_objects(source.tree)
    ]
    assert not found, f"Use the protobuf class, or a type of holdfast.api.messages: {found}"
