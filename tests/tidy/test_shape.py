"""Check module names and docstrings, TODOs, loop headers, symlinks and imports between tests."""

from __future__ import annotations

import ast
import re

import pytest

from tests.tidy.source import ROOT, Source, everything, imports, product

BANNED_NAMES = {"utils", "util", "helpers", "helper", "common", "misc", "managers"}
BANNED_WORDS = re.compile(r"\b(TODO|FIXME|XXX|for now|currently)\b")
EMPTY_COLLECTIONS = {"()", "[]", "{}", "set()", "frozenset()"}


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


def _is_conditionally_empty(node: ast.AST) -> bool:
    return isinstance(node, ast.IfExp) and any(
        ast.unparse(branch) in EMPTY_COLLECTIONS for branch in (node.body, node.orelse)
    )


def test_loops_do_not_hide_a_condition() -> None:
    offenders = [
        f"{source.path}:{node.iter.lineno}"
        for source in product()
        for node in ast.walk(source.tree)
        if isinstance(node, ast.For | ast.AsyncFor | ast.comprehension)
        and any(map(_is_conditionally_empty, ast.walk(node.iter)))
    ]
    assert not offenders, f"write an `if` statement, not `for x in xs if y else ()`: {offenders}"


def test_links_of_the_package_point_to_its_folders() -> None:
    links = {
        path.name: str(path.readlink())
        for path in (ROOT / "holdfast").iterdir()
        if path.is_symlink()
    }
    assert links == {name: f"../{name}" for name in links}
    assert all((ROOT / name / "__init__.py").exists() for name in links)


def test_nothing_imports_a_test_file() -> None:
    sources = everything()
    test_modules = {
        ".".join(source.path.with_suffix("").parts)
        for source in sources
        if source.path.name.startswith("test_")
    }
    offenders = sorted(
        f"{source.path}: {module}"
        for source in sources
        for module in imports(source) & test_modules
    )
    assert not offenders, (
        "move what is shared to a module beside the tests, or to tests/support/:\n"
        + "\n".join(offenders)
    )
