"""Pin the large libraries that each program and everyday command loads before it does any work.

Each costs megabytes in every process, on every machine. Import a feature's library where it is
first used (see `holdfast.system.process.imports`), and run `bin/bench idle` before you add one to
this table.
"""

from __future__ import annotations

import subprocess
import sys

import pytest

LARGE = {
    *("acme", "aiohttp", "cryptography", "dns", "google.protobuf", "josepy", "jwt"),
    *("numpy", "prometheus_client", "pyroute2", "re2", "requests", "rich", "yaml", "zstandard"),
    "grpc._cython",
    "holdfast.control.planning.simulation.dry_run",
    "holdfast.control.planning.why",
    "holdfast.control.store.etcd.engine",
    "holdfast.api.objects.pods.validation",
    "holdfast.applications.compose.description",
}
CLIENT = {"google.protobuf"}
PROGRAMS = {
    "supervisor": (("cli.main", "cli.commands.up", "cli.cluster.foreground"), set()),
    "control": (
        ("control.__main__", "control.main"),
        {*CLIENT, "cryptography", "jwt", "numpy", "prometheus_client", "yaml"}
        | {"holdfast.api.objects.pods.validation"},
    ),
    "node": (("node.__main__", "node.main"), {*CLIENT, "cryptography"}),
    "netproxy": (("netproxy.__main__", "netproxy.main"), {*CLIENT, "dns"}),
}
"""The modules that each program imports to start, and the large libraries that they may load."""


@pytest.mark.parametrize("program", PROGRAMS)
def test_program_loads_only_the_libraries_that_it_always_needs(program: str) -> None:
    modules, allowed = PROGRAMS[program]
    imports = ", ".join(f"holdfast.{module}" for module in modules)
    if program == "control":
        imports += "; holdfast.control.main.import_extensions()"
    # `holdfast` finds the program's name where Python keeps it for `-m`.
    script = f"import sys; sys.argv, sys.orig_argv = ['-m'], ['holdfast.{program}']"
    script += f"; import {imports}; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", script], text=True).split())
    assert loaded & LARGE == allowed


def test_the_dashboard_does_not_load_the_generator_before_a_form_needs_it() -> None:
    script = (
        "import sys; from holdfast.control.dashboard.extensions import extensions;"
        " assert 'deploy' in extensions().actions; print(*sys.modules)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert "holdfast.applications.compose.description" not in loaded


COMMAND_MODULES_MAX = {
    "get": 50,
    "describe": 45,
    "logs": 42,
    "exec": 36,
    "cp": 38,
    "compose ps": 138,
    "compose logs": 148,
    "compose exec": 138,
}
"""How many of Holdfast's modules each everyday command may load before it reads its arguments.

Each costs about 0.2 ms. Import a module as a whole, so that `cli/deferred_imports.py` defers it.
"""


@pytest.mark.parametrize("command", COMMAND_MODULES_MAX)
def test_an_everyday_command_starts_with_few_modules(command: str) -> None:
    script = (
        "import sys; sys.argv[0] = 'holdfast'; from holdfast.cli.main import cli\n"
        "try: cli.main()\n"
        "finally: print(*sys.modules, file=sys.stderr)"
    )
    argv = [sys.executable, "-c", script, *command.split(), "--help"]
    loaded = set(subprocess.run(argv, capture_output=True, text=True, check=True).stderr.split())
    allowed = {*CLIENT, "yaml"} if command.startswith("compose") else {"grpc"}
    assert loaded & LARGE <= allowed and "grpc._cython" not in loaded  # "grpc" is the stand-in.
    ours = sorted(module for module in loaded if module.startswith("holdfast."))
    assert len(ours) <= COMMAND_MODULES_MAX[command], ours
