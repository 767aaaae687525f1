"""Decides which long suites to run for a changed file. A change of the core calls for all."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

from tests import durations
from tests.suite_gate import SHORT
from tests.suites import ROOT, LongSuite

ACROSS_FEATURES = ("year", "upgrades", "dashboard")
"""The suites in which features meet each other and the last release."""
BY_FEATURE = {
    "alerts": "alert-delivery alerts quiet-hour",
    "applications": (
        "deploys applications stacks shapes release-histories differential swarm compose-e2e"
        " replicated"
    ),
    "backups": "data-protection drills replicated",
    "builtin_objects": "drills conformance",
    "changes": "observability",
    "configuration": "applications deploys stacks",
    "dependencies": "applications stacks shapes",
    "enrollment": "lifecycle ansible drills",
    "federation": "federation seeds mcs",
    "gateway": "gateway visitors deploys chaos gateway-api stacks shapes",
    "images": "deploys applications stacks",
    "log_search": "observability deploys",
    "machines": "lifecycle ansible drills used-machines year-installed",
    "network": "networks drills networks-e2e",
    "networkpolicy": "netpol networks netpol-iptables policies",
    "nodepools": "lifecycle seeds",
    "objectives": "applications gateway",
    "operations": "applications data-protection",
    "rewinds": "drills seeds",
    "rollouts": "applications deploys conformance stacks shapes release-histories",
    "rotation": "credentials lifecycle",
    "storagepool": "storage-faults drills replicated external-storage storage-machines",
    "support": "lifecycle",
    "tracing": "observability",
    "upgrades": "lifecycle year-installed",
    "usage": "observability",
    "users": "deploys",
    "volumes": "data-protection conformance replicated storage",
}
"""The other suites that test a feature. A feature that is not listed counts as part of the core."""
_SUPPORT = ROOT / "tests/support"
_PROGRAMS = {"applications": "applications", "gateway": "gateway", "storaged": "storagepool"}
"""The top-level packages that belong to one feature."""
_PAGES = {"docs/tutorial.md": "tutorial", "docs/guides/": "guides", "README.md": "emulated"}
"""The pages whose commands a suite runs."""
_THROUGH = {"ansible": "tests/integration/ansible/playbooks.py", "bundle": "bundle/__init__.py"}
"""The folders that affect only the suites that import a certain file."""


def touches(path: str, suite: LongSuite) -> bool:
    """Return whether a change of the file calls for another run of the suite."""
    top = path.partition("/")[0]
    if path.endswith(".md") or top in ("docs", "mkdocs.yml"):
        return any(path.startswith(page) and name == suite.name for page, name in _PAGES.items())
    if path == durations.TABLE:
        return False
    if top in _THROUGH:
        return bool({ROOT / _THROUGH[top], ROOT / _THROUGH["ansible"]} & _sources(suite))
    if top in ("tests", "bench"):
        file = ROOT / path
        folder = next(each for each in file.parents if (each == ROOT or any(each.glob("*.py"))))
        if file.name.startswith("test_") or (
            file.suffix == ".py" and folder in (ROOT / top, _SUPPORT)
        ):
            return file in _sources(suite)
        # Data and programs that run in a process of their own lie beside the code that uses them.
        return any(source.parent == folder for source in _sources(suite))
    match = re.match(r"\w+/features/(\w+)/", path)
    if names := BY_FEATURE.get(match[1] if match else _PROGRAMS.get(top)):
        return suite.name.removesuffix(SHORT) in (*ACROSS_FEATURES, *names.split())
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
