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
    "grpc",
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
    script = f"import sys, {imports}; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", script], text=True).split())
    assert loaded & LARGE == allowed


@pytest.mark.parametrize("program", ["gateway", "storaged", "runtime", "control.workers"])
def test_the_other_programs_do_not_load_grpcio(program: str) -> None:
    script = f"import sys, holdfast.{program}.__main__; print(*sys.modules)"
    assert "grpc" not in subprocess.check_output([sys.executable, "-c", script], text=True).split()


def test_the_etcd_client_turns_off_grpcios_fork_handlers_before_it_loads_them() -> None:
    script = (
        "import os, sys\n"
        "def report(event, arguments):\n"
        "    if event == 'import' and arguments[0] == 'grpc':\n"
        "        print(os.environ.get('GRPC_ENABLE_FORK_SUPPORT'))\n"
        "sys.addaudithook(report); import holdfast.control.cluster.etcd_backend"
    )
    assert subprocess.check_output([sys.executable, "-c", script], env={}, text=True) == "0\n"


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
    "logs": 44,
    "exec": 38,
    "cp": 40,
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
        "import sys; from holdfast.cli.main import main\n"
        "try: main()\n"
        "finally: print(*sys.modules, file=sys.stderr)"
    )
    argv = [sys.executable, "-c", script, *command.split(), "--help"]
    loaded = set(subprocess.run(argv, capture_output=True, text=True, check=True).stderr.split())
    allowed = {*CLIENT, "yaml"} if command.startswith("compose") else set()
    assert loaded & LARGE <= allowed
    ours = sorted(module for module in loaded if module.startswith("holdfast."))
    assert len(ours) <= COMMAND_MODULES_MAX[command], ours
