"""Global pytest configuration: logging, Hypothesis, collection, and scheduling on xdist workers.

Every worker imports every test module, and pytest rewrites the assertions of each. Each worker
collects in its own order, so on a fresh clone it compiles only its share of the modules and reads
the rest from the cache. One worker runs a whole file, so that module fixtures are set up once. All
of tests/cli runs first and on one worker, because its tests share a cluster. The slowest files
follow (see durations.py), so that the run does not end on a single busy worker.

Tests that belong to a long suite (see suites.py) get the marker `long` here. `bin/test` skips them.
Integration tests are skipped where this process lacks the privileges that they need.
"""

from __future__ import annotations

import gc
import math
import os
import random
import signal
import sys
from collections.abc import Generator
from pathlib import Path

import pytest
import structlog
from xdist.remote import Producer  # type: ignore[import-untyped]
from xdist.scheduler import LoadScopeScheduling  # type: ignore[import-untyped]

from holdfast.cli.cluster import privileges
from tests import durations
from tests.sampling import sample
from tests.suites import ROOT, suites_of

# As in the etcd client: grpcio's fork handlers can crash a child, and its log lines are noise.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

CLUSTER = "tests/cli/"
"""The folder whose tests share one cluster, which stops after the last of them."""
UNPRIVILEGED = (
    "tests/bundle/",
    "tests/control/",
    "tests/features/",
    "tests/integration/gateway/haproxy/",
    "tests/integration/store/test_etcd_",
    "tests/integration/store/test_store_migrate.py",
    "tests/integration/test_vagrantfile.py",
    "tests/sim/",
)
"""The integration tests that root can run in a container without the privileges for pods."""
NEEDS_PTRACE = "test_an_updated_haproxy_takes_over_unless_it_is_broken"
"""The exception among them, which inspects a process of another user."""
INTEGRATION_TIMEOUT_S = 300
"""The timeout of an integration test that sets none. It includes the setup of module fixtures."""


class FileScheduling(LoadScopeScheduling):  # type: ignore[misc]
    """A scheduler that assigns whole files to workers, and treats CLUSTER as one file."""

    def _split_scope(self, nodeid: str) -> str:
        return CLUSTER if nodeid.startswith(CLUSTER) else nodeid.partition("::")[0]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> FileScheduling:
    config.option.loadscopereorder = False
    return FileScheduling(config, log)


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("holdfast").addoption
    parts = ("all", "slow", "auto")
    add("--part", choices=parts, default="all", help="auto is the fast part, unless you name tests")
    add("--record-durations", action="store_true", help=f"update {durations.TABLE}")
    add("--sample", type=int, default=0, help="run only this many tests of each file")
    add("--sample-seed", type=int, default=1, help="the seed that chooses the sample")


def _register_duration_plugins(config: pytest.Config) -> None:
    option = config.option
    kind = durations.INTEGRATION if _is_integration_run(config) else durations.UNIT
    names_tests = option.keyword or option.deselect or getattr(option, "lf", False)
    if option.record_durations and not hasattr(config, "workerinput"):
        if names_tests or option.maxfail or any("::" in path for path in config.args):
            raise pytest.UsageError("--record measures whole files, so name only files or folders")
        config.pluginmanager.register(durations.DurationRecorder(ROOT, kind))
    if option.part == "slow":
        config.pluginmanager.register(durations.PartSelector(ROOT, "slow", kind))
    elif option.part == "auto" and not (option.file_or_dir or names_tests):
        part = "unmeasured" if option.record_durations else "fast"
        config.pluginmanager.register(durations.PartSelector(ROOT, part, kind))


def _is_integration_run(config: pytest.Config) -> bool:
    return config.option.markexpr.startswith("integration")


def pytest_configure(config: pytest.Config) -> None:
    _register_duration_plugins(config)
    # Container images often turn the bytecode cache off. Each of the thousands of processes that
    # tests start would then compile Holdfast's source again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False
    # Tests start the same processes on every machine, unless you ask for API workers.
    os.environ.setdefault("HOLDFAST_API_WORKERS", "0")
    # On a cloud's machine, the programs would otherwise ask its real metadata service.
    os.environ["HOLDFAST_DMI_DIR"] = os.devnull
    config.addinivalue_line("markers", "long: in a long suite; set from tests/suites.py")
    # Use structlog's defaults, but with plain tracebacks instead of rich's long boxed ones.
    renderer = structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)
    structlog.configure(processors=[*structlog.get_config()["processors"][:-1], renderer])
    # A shell's background job ignores SIGINT, and processes that tests start would inherit that.
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if config.pluginmanager.hasplugin("dsession") or config.getoption("--hypothesis-profile", None):
        return
    from hypothesis import settings  # imported late, because the xdist controller does not need it
    from hypothesis.internal.conjecture import providers

    # There is no deadline per example, because timing depends on load. pytest's timeout bounds a
    # test. Examples are repeatable; use --hypothesis-profile=default to search for new ones.
    settings.register_profile("unit", deadline=None, derandomize=True)
    settings.load_profile("unit")
    # Stop Hypothesis from drawing on the literals of all imported modules. Each worker would spend
    # seconds parsing them on a fresh clone.
    providers._get_local_constants = lambda: providers._local_constants


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip importing the files in which the marker expressions of `bin/test` select no test."""
    markers = config.option.markexpr
    if not markers.endswith(" and not long") or not collection_path.match("test_*.py"):
        return None
    if suites_of(str(collection_path.relative_to(ROOT))):
        return True
    if _is_integration_run(config):
        return not _has_integration_tests(collection_path) or None
    is_unit_run = markers.startswith("not integration")
    return (is_unit_run and durations.has_only_integration_tests(collection_path)) or None


def _has_integration_tests(file: Path) -> bool:
    return b"mark.integration" in file.read_bytes()


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    # Collected objects live until the end, so exclude them from garbage collection, where they cost
    # a third of a second per pass. Objects that tests create are still collected, but less often
    # than by default, which would take a twentieth of the tests' time.
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    worker = getattr(collector.config, "workerinput", None)
    if worker and isinstance(collector, pytest.Directory):
        random.Random(worker["workerid"]).shuffle(report.result)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None, None, None]:
    for item in items:
        if item.get_closest_marker("integration") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(INTEGRATION_TIMEOUT_S))
        if suites_of(item.nodeid):
            item.add_marker("long")
        elif item.get_closest_marker("integration") and not _has_integration_tests(item.path):
            raise pytest.UsageError(f"{item.path} must set pytest.mark.integration itself")
    _skip_without_privileges([item for item in items if item.get_closest_marker("integration")])
    # Sort before the seeded shuffle, which must see the same order in every worker.
    items.sort(key=lambda item: item.path)
    yield
    if config.option.sample:
        _keep_sample(config, items)
    seconds = {key: record.seconds for key, record in durations.read(ROOT).items()}

    def expected_s(item: pytest.Item) -> float:
        is_shared = item.nodeid.startswith(CLUSTER)
        return math.inf if is_shared else seconds.get(durations.key_of(item), 0)

    items.sort(key=expected_s, reverse=True)


def _keep_sample(config: pytest.Config, items: list[pytest.Item]) -> None:
    chosen = set()
    for path in {item.path for item in items}:
        names = [item.nodeid for item in items if item.path == path]
        chosen.update(sample(names, config.option.sample, config.option.sample_seed))
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in chosen])
    items[:] = [item for item in items if item.nodeid in chosen]


def _skip_without_privileges(items: list[pytest.Item]) -> None:
    if items and (lacking := privileges.missing()):
        for item in items:
            if (
                os.geteuid()
                or not item.nodeid.startswith(UNPRIVILEGED)
                or item.name == NEEDS_PTRACE
            ):
                item.add_marker(pytest.mark.skip(reason=f"needs {lacking}"))
