"""Pin the large libraries that each program and everyday command loads before it does any work.

Each costs megabytes in every process, on every machine. Import a feature's library where it is
first used (see `holdfast.system.process.imports`), and run `bin/bench idle` before you add one to
this table.
"""

from __future__ import annotations

import ast
import graphlib
import subprocess
import sys

import pytest

from tests.tidy.source import Source, product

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
    "get": 48,
    "describe": 42,
    "logs": 44,
    "exec": 42,
    "cp": 45,
    "apply": 54,
    "compose ps": 108,
    "compose logs": 115,
    "compose exec": 110,
}
"""How many of Holdfast's modules each everyday command may load before it reads its arguments.

Each costs about 0.3 ms. Import a module in the function that needs it, or under `TYPE_CHECKING`.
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


def test_the_list_of_commands_needs_no_event_loop() -> None:
    script = "import sys, holdfast.cli.main as m; m.all_commands(); print(*sys.modules)"
    assert (
        "asyncio" not in subprocess.check_output([sys.executable, "-c", script], text=True).split()
    )


def _top_level_imports(source: Source) -> set[str]:
    names: set[str] = set()
    for node in source.tree.body:
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            names.update((f"{node.module}", *(f"{node.module}.{each.name}" for each in node.names)))
    return names


def test_any_module_of_the_command_line_can_be_imported_first() -> None:
    """Commands import modules in many orders, and a cycle fails in only some of them."""
    packages = ("holdfast.cli.", "holdfast.applications.commands.")
    sources = [source for source in product() if source.module.startswith(packages)]
    graph = {source.module: _top_level_imports(source) - {source.module} for source in sources}
    graphlib.TopologicalSorter(graph).prepare()  # Its error lists the modules of a cycle.


AFTER_REMOVAL = {
    "holdfast.cli.failures",
    "holdfast.cli.features.machines.leave",
    "holdfast.cli.features.machines.reconfiguration",
    "holdfast.cli.features.machines.releases",
    "holdfast.cli.features.machines.switch",
    "holdfast.cli.features.upgrades.tasks",
}
"""The modules that go on running after they have replaced or removed Holdfast's own files."""


@pytest.mark.parametrize("module", sorted(AFTER_REMOVAL))
def test_code_that_removes_a_release_imports_nothing_in_a_function(module: str) -> None:
    (tree,) = (source.tree for source in product() if source.module == module)
    late = [
        ast.unparse(node)
        for function in ast.walk(tree)
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        for node in ast.walk(function)
        if isinstance(node, ast.Import | ast.ImportFrom)
    ]
    assert not late
