"""Load and parse the repository's hand-written Python files once, for the style tests."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PARTS = tuple(sorted(path.name for path in (ROOT / "holdfast").iterdir() if path.is_symlink()))
"""The top-level directories that hold the product's code."""


@dataclass(frozen=True, eq=False)
class Source:
    """One parsed file. `path` is relative to the repository root."""

    path: Path
    text: str
    tree: ast.Module

    @property
    def module(self) -> str:
        parts = self.path.with_suffix("").parts
        return ".".join(("holdfast", *(parts[:-1] if parts[-1] == "__init__" else parts)))

    @property
    def docstring(self) -> str:
        return ast.get_docstring(self.tree) or ""

    @property
    def pure(self) -> bool:
        """Whether the module's docstring declares it free of I/O, clock and randomness."""
        return "Pure module:" in self.docstring or "Pure package:" in self.docstring


def _read(folders: tuple[str, ...]) -> list[Source]:
    sources = []
    for folder in folders:
        for path in sorted((ROOT / folder).rglob("*.py")):
            if "_pb2" in path.name:
                continue
            text = path.read_text()
            sources.append(Source(path.relative_to(ROOT), text, ast.parse(text)))
    return sources


@cache
def product() -> list[Source]:
    """Return the product's files."""
    return _read(PARTS)


@cache
def everything() -> list[Source]:
    """Return the files of the product, the tests, the benchmarks and the bundler."""
    return product() + _read(("tests", "bench", "bundle"))


@cache
def imports(source: Source) -> frozenset[str]:
    """Return the modules that a file imports at run time, ignoring TYPE_CHECKING blocks."""
    return _imported_by(_walk_runtime(source.tree))


def all_imports(source: Source) -> frozenset[str]:
    """Return the modules that a file imports anywhere, including in TYPE_CHECKING blocks."""
    return _imported_by(ast.walk(source.tree))


def _imported_by(nodes: Iterable[ast.AST]) -> frozenset[str]:
    modules: set[str] = set()
    for node in nodes:
        if isinstance(node, ast.Import):
            modules.update(name.name for name in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            modules.add(node.module)
            modules.update(f"{node.module}.{name.name}" for name in node.names)
    return frozenset(modules)


def _walk_runtime(tree: ast.AST) -> list[ast.AST]:
    nodes: list[ast.AST] = []
    for child in ast.iter_child_nodes(tree):
        guard = isinstance(child, ast.If) and ast.unparse(child.test).endswith("TYPE_CHECKING")
        if not guard and not isinstance(child, ast.expr):  # An import is a statement.
            nodes += [child, *_walk_runtime(child)]
    return nodes
