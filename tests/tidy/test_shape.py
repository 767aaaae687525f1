"""Check size limits, module names and docstrings, leftover TODOs and the symlinks in holdfast/."""

from __future__ import annotations

import ast
import re

import pytest

from tests.tidy.source import ROOT, Source, everything, product

LINES_MAX = 600
FUNCTION_LINES_MAX = 70
PARAMETERS_MAX = 7
BANNED_NAMES = {"utils", "util", "helpers", "helper", "common", "misc", "managers"}
BANNED_WORDS = re.compile(r"\b(TODO|FIXME|XXX|for now|currently)\b")

# Functions that may exceed the limits, each with the reason. Do not add to this list.
EXCEPTIONS: dict[str, str] = {
    "api/client/client.py:patch": "a public method, whose options are keyword arguments",
    "api/client/client.py:delete": "a public method, whose options are keyword arguments",
}


def _functions() -> list[tuple[str, ast.FunctionDef | ast.AsyncFunctionDef]]:
    return [
        (f"{source.path}:{node.name}", node)
        for source in everything()
        for node in ast.walk(source.tree)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    ]


def test_files_stay_within_the_line_limit() -> None:
    too_long = {str(s.path): s.text.count("\n") for s in everything()}
    too_long = {path: lines for path, lines in too_long.items() if lines > LINES_MAX}
    assert not too_long, f"split by idea, not by size (at most {LINES_MAX} lines): {too_long}"


def test_functions_stay_short() -> None:
    too_long = {
        name: (node.end_lineno or node.lineno) - node.lineno + 1
        for name, node in _functions()
        if (node.end_lineno or node.lineno) - node.lineno + 1 > FUNCTION_LINES_MAX
    }
    too_long = {name: lines for name, lines in too_long.items() if name not in EXCEPTIONS}
    assert not too_long, f"extract named steps (at most {FUNCTION_LINES_MAX} lines): {too_long}"


def test_functions_take_few_parameters() -> None:
    too_many = {}
    for name, node in _functions():
        arguments = node.args
        count = len(arguments.posonlyargs + arguments.args) - _is_method(arguments)
        count += 0 if "tests/" in name else len(arguments.kwonlyargs)
        if count > PARAMETERS_MAX and name not in EXCEPTIONS:
            too_many[name] = count
    assert not too_many, f"group what belongs together (at most {PARAMETERS_MAX}): {too_many}"


def _is_method(arguments: ast.arguments) -> int:
    first = (arguments.posonlyargs + arguments.args)[:1]
    return int(bool(first) and first[0].arg in ("self", "cls"))


@pytest.mark.parametrize("source", product(), ids=lambda s: str(s.path))
def test_modules_have_a_docstring(source: Source) -> None:
    if source.text.strip():
        assert len(source.docstring) > 30, f"{source.path}: open with a docstring that says why"


def test_modules_have_specific_names() -> None:
    offenders = [str(s.path) for s in product() if s.path.stem in BANNED_NAMES]
    assert not offenders, f"name the module for the thing or rule it holds: {offenders}"


def test_no_markers_of_unfinished_work() -> None:
    offenders = [
        f"{source.path}:{number}"
        for source in everything()
        if source.path.parts[:2] != ("tests", "tidy")
        for number, line in enumerate(source.text.splitlines(), 1)
        if BANNED_WORDS.search(line)
    ]
    assert not offenders, f"finish it, or write down why it is so: {offenders}"


def test_links_of_the_package_point_to_its_folders() -> None:
    links = {
        path.name: str(path.readlink())
        for path in (ROOT / "holdfast").iterdir()
        if path.is_symlink()
    }
    assert links == {name: f"../{name}" for name in links}
    assert all((ROOT / name / "__init__.py").exists() for name in links)
