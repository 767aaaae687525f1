"""The list of features, and the one way in which a feature reaches the core.

A feature is the package `features/NAME/` in each program that it needs. It may import the core,
but the core never imports it. Instead, where the core can be extended, it creates a registry and
calls `register_features`. A feature that has a module named after that part, such as `controllers`
or `health`, defines `register(registry)` there. `CONTRIBUTING.md` lists the parts.
The largest feature, `applications`, is a top-level package with a layer for each program.

Parts are imported separately and at their first use, so a process loads only what it runs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Literal, TypeVar

import holdfast

FEATURES = (
    "networkpolicy",
    "configuration",
    "dependencies",
    "gateway",
    "rollouts",
    "objectives",
    "operations",
    "federation",
    "volumes",
    "images",
    "backups",
    "upgrades",
    "machines",
    "changes",
    "tracing",
    "usage",
    "log_search",
    "enrollment",
    "rotation",
    "applications",
    "alerts",
    "support",
    "network",
    "storagepool",
    "nodepools",
    "builtin_objects",
    "users",
    "rewinds",
)
"""The features, in the order in which they register."""
DEPENDENCIES = {
    "applications": (
        "backups",
        "gateway",
        "images",
        "log_search",
        "operations",
        "rollouts",
        "volumes",
    ),
    "backups": ("alerts", "federation", "gateway", "images", "network", "operations", "volumes"),
    "builtin_objects": ("backups", "federation", "volumes"),
    "configuration": ("applications", "rollouts"),
    "dependencies": ("applications",),
    "enrollment": ("storagepool", "volumes"),
    "federation": ("objectives",),
    "gateway": ("federation", "network", "networkpolicy", "objectives", "tracing", "usage"),
    "machines": ("backups", "enrollment", "network", "storagepool", "volumes"),
    "network": ("federation",),
    "networkpolicy": ("network",),
    "nodepools": ("enrollment", "machines", "network", "volumes"),
    "rewinds": ("machines",),
    "rollouts": ("objectives",),
    "rotation": ("gateway",),
    "storagepool": ("backups", "network", "volumes"),
    "upgrades": ("backups", "machines", "storagepool"),
}
"""The other features that each feature imports, even if only for types or inside a function.

A test compares this with the source, and checks that it has no cycle.
"""

_APPLICATIONS = {"api": "model", "cli": "commands", "control": "controller"}
"""The layer of `holdfast.applications` that extends each program."""

_Program = Literal["api", "cli", "control", "netproxy", "node"]
_Registry = TypeVar("_Registry")


def register_features(program: _Program, part: str, registry: _Registry) -> _Registry:
    """Let each feature that has this part add itself to the registry, and return the registry.

    Do not call it while a module is being imported, because the features may import that module.
    """
    for module in import_part(program, part):
        module.register(registry)
    return registry


def import_part(program: _Program, part: str) -> list[ModuleType]:
    """Import this part of each feature that has it, without registering anything."""
    root, modules = Path(holdfast.__path__[0]), []
    for name in FEATURES:
        package = [program, "features", name]
        if name == "applications" and program in _APPLICATIONS:
            package = [name, _APPLICATIONS[program]]
        # Asking the import system would import every feature's package in each CLI command.
        path = root.joinpath(*package, part)
        if path.with_suffix(".py").exists() or (path / "__init__.py").exists():
            modules.append(import_module(".".join(("holdfast", *package, part))))
    return modules
