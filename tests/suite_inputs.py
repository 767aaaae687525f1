"""Decides whether a changed file can affect a long suite. In doubt, it can."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

from holdfast.api.feature_table import DEPENDENCIES
from tests.suites import ROOT, LongSuite

ACROSS_FEATURES = (
    "year",
    "year-installed",
    "drills",
    "upgrades",
    "alerts",
    "quiet-hour",
    "dashboard",
    "tutorial",
    "guides",
)
BY_FEATURE = {
    "alerts": "alert-delivery lifecycle",
    "backups": "data-protection replicated ansible deploys alert-delivery lifecycle",
    "changes": "observability",
    "compose": "applications replicated",
    "log_search": "observability applications deploys",
    "nodepools": "lifecycle seeds",
    "operations": "applications data-protection",
    "support": "lifecycle",
    "users": "deploys",
}
"""The other suites that use a feature. A feature that is not listed counts as part of the core."""
_PAGES = {"docs/tutorial.md": "tutorial", "docs/guides/": "guides", "README.md": "emulated"}
"""The pages whose commands a suite runs."""
_THROUGH = {"ansible": "tests/integration/ansible/playbooks.py", "bundle": "bundle/__init__.py"}
"""The folders that affect only the suites that import a certain file."""


def touches(path: str, suite: LongSuite) -> bool:
    """Return whether a change of the file calls for another run of the suite."""
    top = path.partition("/")[0]
    if path.endswith(".md") or top in ("docs", "mkdocs.yml"):
        return any(path.startswith(page) and name == suite.name for page, name in _PAGES.items())
    if top in _THROUGH:
        return bool({ROOT / _THROUGH[top], ROOT / _THROUGH["ansible"]} & _sources(suite))
    if top in ("tests", "bench"):
        file = ROOT / path
        folder = next(each for each in file.parents if (each == ROOT or any(each.glob("*.py"))))
        if file.name.startswith("test_") or (file.suffix == ".py" and folder == ROOT / top):
            return file in _sources(suite)
        # Data and programs that run in a process of their own lie beside the code that uses them.
        return any(source.parent == folder for source in _sources(suite))
    if match := re.match(r"\w+/features/(\w+)/", path):
        users = {match[1], *(name for name, needed in DEPENDENCIES.items() if match[1] in needed)}
        if users <= BY_FEATURE.keys():
            return suite.name in (*ACROSS_FEATURES, *" ".join(map(BY_FEATURE.get, users)).split())
    return True


@cache
def _sources(suite: LongSuite) -> set[Path]:
    """Return the Python files outside the product that a suite imports."""
    pending: list[Path] = []
    for entry in suite.tests:
        path = ROOT / entry.partition("::")[0]
        pending += path.rglob("*.py") if path.is_dir() else [path]
        pending += (each / "conftest.py" for each in path.parents if each.is_relative_to(ROOT))
    for command in suite.commands:
        script = ROOT / command.split()[0]
        for module in re.findall(r"-m (\S+)", script.read_text() if script.exists() else command):
            pending += _files(f"{module}.__main__")
    found = set()
    while pending:
        if (file := pending.pop()) not in found and file.exists():
            found.add(file)
            pending += _imports(file)
    return found


@cache
def _imports(file: Path) -> list[Path]:
    return [
        imported
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and re.match("tests|bench|bundle", node.module or "")
        for name in node.names
        for imported in _files(f"{node.module}.{name.name}")
    ]


def _files(name: str) -> list[Path]:
    """Return the files that importing a dotted name may run."""
    path = Path(*name.split("."))
    modules = (path, *path.parents[:-1])
    return [ROOT / f"{each}{ending}" for each in modules for ending in (".py", "/__init__.py")]
