"""Programs written against a release keep working, and the public API changes only on purpose.

After you add to the public API, run `python -m tests.released.test_python_api` to rewrite
`public-api.txt`. Its diff must only add names and optional arguments.
"""

from __future__ import annotations

import dataclasses
import enum
import importlib
import inspect
import operator
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from holdfast._compat import renamed
from tests.cli.harness import cluster
from tests.released import commits, declarations, python_names
from tests.tidy.source import ROOT

PUBLIC = ("client", "codec", "errors", "kinds", "kubeconfig")
PINNED = Path(__file__).with_name("public-api.txt")
KNOWN_DIFFERENCES = Path(__file__).with_name("python-differences.txt")


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, cwd=ROOT)


def _signature(function: Any) -> str:
    """Return a signature without annotations, and with `...` for each default that is an object."""
    plain = (bool, int, float, str, bytes, type(None))
    parameters = [
        one.replace(
            annotation=one.empty,
            default=one.default if one.default is one.empty or type(one.default) in plain else ...,
        )
        for one in inspect.signature(function).parameters.values()
        if one.name != "self"
    ]
    return str(inspect.Signature(parameters)).replace("Ellipsis", "...")


def _describe(name: str, value: Any) -> Iterator[str]:
    if isinstance(value, enum.EnumMeta):
        yield from (f"{name}.{one.name} = {one.value!r}" for one in value)
    elif inspect.isclass(value):
        yield f"class {name}{_signature(value)}"
        fields = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
        ours = [base for base in value.__mro__ if base.__module__.startswith("holdfast.")]
        members = {member for base in ours for member in vars(base)} - {one.name for one in fields}
        for member in sorted(members - set(getattr(value, "_fields", ()))):
            if not member.startswith("_"):
                yield from _describe(f"{name}.{member}", getattr(value, member))
    elif inspect.isroutine(inspect.unwrap(value)) and callable(value):
        is_async = inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value)
        yield f"{'async ' if is_async else ''}def {name}{_signature(value)}"
    else:
        yield name


def public_api() -> str:
    """Return one line for each name that the public modules export."""
    lines = []
    for short in PUBLIC:
        module = importlib.import_module(f"holdfast.api.{short}")
        for name in sorted(module.__all__):
            lines += _describe(f"{short}.{name}", getattr(module, name))
    return "".join(f"{line}\n" for line in lines)


def test_the_public_api_is_as_pinned() -> None:
    assert public_api().splitlines() == PINNED.read_text().splitlines()


@pytest.mark.timeout(300)
def test_the_names_members_and_signatures_of_every_release_still_work() -> None:
    for commit in commits.RELEASES:
        commits.require(commit)
    done = python("-m", "tests.released.python_names")
    assert done.returncode == 0, done.stderr
    known = {line for line in KNOWN_DIFFERENCES.read_text().splitlines() if line[:1].isalnum()}
    found = set(done.stdout.splitlines())
    assert not sorted(found - known), (
        "undo these changes, or add them to holdfast/_compat/renamed.toml"
    )
    assert not sorted(known - found), f"remove these lines from {KNOWN_DIFFERENCES.name}"


@pytest.mark.parametrize(
    ("released", "current", "difference"),
    [
        ("def f(a, *, b): ...", "def f(a, b=1, c=2): ...", ""),
        ("def f(a): ...", "def f(b): ...", "has no parameter a"),
        ("def f(a, b): ...", "def f(b, a): ...", "takes a in another position"),
        ("def f(a=1): ...", "def f(a): ...", "requires a"),
        ("def f(): ...", "def f(*, a): ...", "requires a"),
        ("def f(): ...", "async def f(): ...", "has become async"),
        ("def f(): ...", "import os as f", "is not callable"),
        ("class C:\n def m(self): ...", "class C: ...", "is missing"),
        ("class C:\n def __init__(self): self.a = 1", "class C: ...", "is missing"),
        ("class C: a: int", "class C:\n def __init__(self): self.a = 1", ""),
        ("@dataclass\nclass C: a: int", "class C: a = 1", "has no parameter a"),
        (
            "class C(NamedTuple): a: int",
            "import typing\nclass C(typing.NamedTuple): a: int; b: int = 0",
            "cannot be unpacked into 1 names",
        ),
    ],
)
def test_the_comparison_finds_what_breaks_a_program(
    released: str, current: str, difference: str
) -> None:
    exec(current, vars(module := ModuleType("current")))
    found = (python_names.difference(module, item) for item in declarations.of_python(released))
    assert "".join(found) == difference


def test_no_old_member_or_keyword_hides_a_current_one() -> None:
    hidden = []
    for section in ("members", "keywords"):
        for name, entries in renamed.table()[section].items():
            module = importlib.import_module(f"holdfast.{name}")
            for path, old_names in entries.items():
                owner = operator.attrgetter(path)(module)
                current = (
                    dir(owner) if section == "members" else inspect.signature(owner).parameters
                )
                hidden += [
                    f"{name}.{path}: {old}"
                    for old in old_names
                    if old in current or python_names.has_field(owner, old)
                ]
    assert not hidden


def test_old_members_and_keywords_work_without_any_other_old_name() -> None:
    program = (
        "from holdfast.api.client.channels import Channels\n"
        "from holdfast.api.client.retry import RetryPolicy\n"
        "assert Channels.turn_from is Channels.mark_unreachable\n"
        "assert 'refusal' in RetryPolicy.pause_s.old_keywords\n"
    )
    done = python("-c", program)
    assert done.returncode == 0, done.stderr


def test_a_program_can_drive_rafts_progress_with_its_old_methods() -> None:
    program = (
        "from holdfast.control.raft.inflights import Inflights\n"
        "from holdfast.control.raft.progress import Progress\n"
        "peer = Progress(Inflights(2), next=9, msg_app_flow_paused=True)\n"
        "assert peer.maybe_decr_to(8, 4) and peer.next == 5 and not peer.msg_app_flow_paused\n"
        "assert peer.maybe_update(6) and not peer.maybe_update(6)\n"
        "peer.become_replicate(); peer.sent_entries(3, 30)\n"
        "assert peer.next == 10 and peer.can_bump_commit(7)\n"
        "peer.become_snapshot(20); peer.become_probe()\n"
        "assert (peer.state, peer.next) == ('probe', 21)\n"
    )
    done = python("-c", program)
    assert done.returncode == 0, done.stderr


def test_a_program_can_drive_rafts_log_and_tracker_with_their_old_methods() -> None:
    program = """
from holdfast.control.raft import messages, quorum, storage, tracker
from holdfast.control.raft.log.log import RaftLog
log, entries = RaftLog(storage.MemoryStorage(), 1), [messages.RaftEntry(i, 1) for i in (1, 2)]
assert log.maybe_append(1, 1, [], 0) is None and log.maybe_append(0, 0, entries, 1) == 2
assert log.maybe_commit(2, 1) and log.matches(2, 1) and not log.is_up_to_date(1, 1)
assert log.unstable.next_entries() == entries == log.unstable.slice(1, 3)
log.unstable.accept_in_progress()
assert log.unstable.in_progress == 3 and not log.has_next_committed(False)
log.storage.append(entries)
log.unstable.stable_to(2, 1)
assert log.unstable.last_index() is None
assert log.next_committed(False) == log.next_committed(False) == entries[:1]
log.accept_applying(1, 1, False)
assert log.applying_paused
group = tracker.ProgressTracker(1)
group.config = tracker.TrackerConfig(quorum.JointConfig(quorum.MajorityConfig([1, 2, 3])))
for member, granted in (1, False), (1, True), (2, True), (7, True):
    group.record_vote(member, granted)
assert group.tally_votes() == (1, 1, "pending") and group.committed() == 0
"""
    done = python("-c", program)
    assert done.returncode == 0, done.stderr


def test_a_program_can_drive_rafts_core_with_its_old_functions() -> None:
    done = python(str(Path(__file__).with_name("old_raft.py")))
    assert done.returncode == 0, done.stderr[-2000:]


def test_a_program_for_the_second_release_runs() -> None:
    done = python(str(Path(__file__).with_name("old_internals.py")))
    assert done.returncode == 0, done.stderr[-2000:]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("program", ["old_signatures", "old_first_internals", "old_strategies"])
def test_calls_with_earlier_signatures_work(program: str, tmp_path: Path) -> None:
    done = python("-m", f"tests.released.{program}", str(tmp_path))
    assert done.returncode == 0, done.stderr[-2000:]


def test_a_program_for_the_first_client_runs(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        done = python(str(Path(__file__).with_name("old_client.py")), str(running.kubeconfig))
    assert done.stdout.splitlines() == [
        "kind True",
        "listed ['old-client']",
        "stale update True",
        "watched {'greeting': 'bye'}",
        "reflected 1",
        "deleted [None]",
        "invalid ['c.name', 'c.securityContext.runAsUser', 'c.livenessProbe', 'p.livenessProbe']",
        "others 5.0 (300, 2) True",
    ], done.stderr


@pytest.mark.parametrize(
    ("statement", "warning"),
    [
        ("import holdfast.api.customs", "holdfast.api.customs is deprecated; use holdfast.api.crd"),
        ("from holdfast.api import customs", "holdfast.api.customs is deprecated"),
        ("from holdfast.api.objects.findings import Findings", "FieldErrors"),
        ("from holdfast.api.objects.findings import *; Findings", "FieldErrors"),
        ("from holdfast.api.backup.format import FORMAT_VERSION", "FORMAT_VERSION is deprecated"),
    ],
)
def test_an_old_name_warns_at_the_line_that_uses_it(statement: str, warning: str) -> None:
    done = python("-c", f"\n{statement}")
    assert done.returncode == 0, done.stderr
    assert warning in done.stderr
    lines = set(done.stderr.splitlines()) - {f"  {statement}"}  # Python 3.13 quotes the source.
    assert all(one.startswith("<string>:2: Deprecation") for one in lines)


def test_the_installer_of_the_gateway_crds_keeps_its_names() -> None:
    program = (
        "from holdfast.control.registry import gateway_crds as old\n"
        "print(old.FORMAT_MIN, old.install_gateway_crds.__name__)\n"
        "print(*{crd.spec.group for crd in old.shipped_definitions()})"
    )
    done = python("-c", program)
    assert done.stdout == "3 install_gateway_crds\ngateway.networking.k8s.io\n", done.stderr


@pytest.mark.parametrize(
    "program", [["-m", "holdfast.node"], [str(Path(sys.executable).with_name("holdfast"))]]
)
def test_own_programs_never_load_the_table(program: list[str]) -> None:
    done = python("-v", *program, "--help")
    assert "import 'holdfast._compat.import_hook'" in done.stderr
    assert "import 'holdfast._compat.renamed'" not in done.stderr


def test_current_names_cause_no_warning() -> None:
    program = (
        "import holdfast.control.main, holdfast.node.main, holdfast.netproxy.main\n"
        "from holdfast.api import client, codec, errors, kinds, kubeconfig\n"
    )
    done = python("-W", "error", "-c", program)
    assert (done.returncode, done.stderr) == (0, "")


def test_importing_the_client_leaves_grpc_and_asyncio_alone() -> None:
    program = (
        "import asyncio, os\n"
        "os.environ.clear()\n"
        "from holdfast.api.client import Client\n"
        "assert not os.environ and asyncio.timeouts.Timeout is asyncio.Timeout\n"
    )
    done = python("-c", program)
    assert (done.returncode, done.stderr) == (0, "")


def test_a_named_tuple_unpacks_as_in_each_release() -> None:
    program = (
        "from holdfast.node.machine.events import SandboxStarted\n"
        "for _ in range(100):\n"  # Python specializes the instructions of a loop.
        "    a, b, c = d, e, f, g = event = SandboxStarted(1, 2, 3, 4)\n"
        "print(c, g, *event._replace())"
    )
    done = python("-c", program)
    assert done.stdout == "3 4 1 2 3 4\n" and "into 3 names is deprecated" in done.stderr


def test_a_name_that_never_existed_fails_as_usual() -> None:
    with pytest.raises(ModuleNotFoundError, match=r"holdfast\.api\.nothing"):
        importlib.import_module("holdfast.api.nothing")
    with pytest.raises(AttributeError, match=r"'holdfast\.api\.kinds' has no attribute 'nothing'"):
        _ = importlib.import_module("holdfast.api.kinds").nothing


def test_a_moved_program_runs_under_its_old_name(tmp_path: Path) -> None:
    done = python("-m", "holdfast.node.leash", "--end", str(tmp_path))
    assert done.returncode == 0, done.stderr
    assert list(tmp_path.iterdir()), "the fencing watchdog creates its lock file"


def test_no_old_module_is_hidden_by_a_current_one() -> None:
    paths = {old: ROOT.joinpath(*old.split(".")) for old in renamed.table()["modules"]}
    hidden = [
        old
        for old, path in paths.items()
        if path.with_suffix(".py").exists() or (path / "__init__.py").exists()
    ]
    assert not hidden, "list the old module's names one by one under [names] instead"


if __name__ == "__main__":
    PINNED.write_text(public_api())


def test_uninstalling_the_hook_leaves_modules_as_they_were_written() -> None:
    program = (
        "from holdfast._compat import import_hook\n"
        "from holdfast.api import errors\n"
        "assert '__getattr__' in vars(errors)\n"
        "import_hook.uninstall()\n"
        "from holdfast.api import quantity\n"
        "assert '__getattr__' not in vars(errors) | vars(quantity)\n"
    )
    result = python("-c", program)
    assert (result.returncode, result.stderr) == (0, "")
