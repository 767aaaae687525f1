"""The commands of the client-only wheel import only what it has, also inside functions."""

from __future__ import annotations

import sys
from functools import cache
from pathlib import Path

from bundle import client_wheel
from holdfast.cli import client_only
from holdfast.cli.main import all_commands
from tests.tidy.source import Source, imports, product

LOADED_BY_NAME = (
    "cli/features/*/commands.py",
    "cli/features/*/extend_*.py",
    "applications/commands/*.py",
    "applications/commands/app/*.py",
    "applications/commands/compose/subcommands/*.py",
    "applications/model/kinds.py",
    "api/describe/*.py",
    "api/features/*/kinds.py",
    "api/features/*/describe.py",
    "api/features/*/drain.py",
    "api/builtin/*.py",
    "api/objects/rules/*.py",
)
"""The modules that commands find without an import statement."""
LATE_IMPORTS = {
    "holdfast.api.features.federation.rules": "holdfast.api.tls",
    "holdfast.api.objects.rules.certificate_requests": "holdfast.api.tls",
    "holdfast.api.tls.credentials": "holdfast.api.tls.certificates",
    "holdfast.cli.features.federation.federation": "holdfast.api.tls.tokens",
    "holdfast.cli.features.rotation.extend_certificate": "holdfast.api.tls.bootstrap",
}
"""Imports inside functions that only a control node, or an administrator's task, reaches."""
STANDARD = {*sys.stdlib_module_names, "compression"}  # Python 3.14 has added the latter.
AVAILABLE = (*client_wheel.LIBRARIES.values(), "holdfast")
ADVICE = "avoid these imports, or add to bundle/client_wheel.py, which must stay under 50 MB:"


def _is_within(module: str, package: str) -> bool:
    return f"{module}.".startswith(f"{package}.")


def _is_available(module: str) -> bool:
    """Return whether the wheel has a module, its library, or a library inside that package."""
    if source := _sources().get(module):
        return any(Path("holdfast", source.path).is_relative_to(p) for p in client_wheel.PATHS)
    if module.partition(".")[0] in STANDARD:
        return True
    return any(_is_within(module, name) or _is_within(name, module) for name in AVAILABLE)


@cache
def _sources() -> dict[str, Source]:
    return {source.module: source for source in product()}


def _entry_points() -> set[str]:
    commands = {
        path.partition(":")[0]
        for name, (path, _summary) in all_commands().items()
        if name not in client_only.LEFT_OUT_COMMANDS
    }
    found = {
        source.module
        for source in product()
        if any(source.path.match(pattern) for pattern in LOADED_BY_NAME)
        and source.path.stem.removeprefix("extend_") not in client_only.LEFT_OUT_COMMANDS
    }
    return {"holdfast.cli.main", *commands, *found}


@cache
def _import_chains() -> dict[str, str]:
    """Return each module that the client's commands can import, with the shortest way to it."""
    chains = {module: module for module in sorted(_entry_points())}
    pending = list(chains)
    for module in pending:  # The list grows, so the search is breadth-first.
        for name in sorted({module.rpartition(".")[0], *imports(_sources()[module])}):
            if name not in chains and not _is_within(name, LATE_IMPORTS.get(module, "")):
                chains[name] = f"{chains[module]} -> {name}"
                if name in _sources() and _is_available(name):
                    pending.append(name)
    return chains


def test_the_clients_commands_import_only_what_its_wheel_has() -> None:
    missing = [chain for module, chain in _import_chains().items() if not _is_available(module)]
    assert not missing, "\n".join([ADVICE, *missing])


def test_the_commands_that_are_left_out_exist() -> None:
    assert all_commands().keys() >= client_only.LEFT_OUT_COMMANDS
