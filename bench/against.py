"""Compare this tree's benchmark results with those of a commit: `bin/bench --against COMMIT`.

Each tree runs its own copy of a benchmark, and results are matched by name. The trees take turns,
and swap places after each round, so that a drift in the machine's speed affects both alike.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import statistics
import subprocess
import sys
import sysconfig
import venv
import zlib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from bench import results
from bench.results import Measurement
from tests.clients.go_builds import cache_path

ROOT = Path(__file__).resolve().parent.parent
ROUNDS = 2
CHECKOUTS_MAX = 3
"""How many checkouts stay in the cache. The least recently used ones are deleted."""
SAME_WITHIN = 0.02
"""Results that differ by less than this share are reported as the same."""
_PORTABLE = "instructions"
"""This benchmark is copied into the other tree, because counts need exactly the same load."""
_INSTALLED = ".installed"
"""The file that marks a checkout as complete. It is locked while the checkout is in use."""


class UsageError(Exception):
    """The command line cannot be carried out. The message is one sentence for the user."""


def resolve(revision: str) -> str:
    """Return the full hash of a commit. Raises UsageError."""
    argv = ["git", "rev-parse", "--verify", "--quiet", "--end-of-options", f"{revision}^{{commit}}"]
    result = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True)
    if result.returncode:
        raise UsageError(f'--against: "{revision}" is not a commit of this repository')
    return result.stdout.strip()


def shared_names(commit: str, names: Sequence[str], *, are_required: bool) -> list[str]:
    """Return those of the benchmarks that the commit has. Raises UsageError."""
    argv = ["git", "ls-tree", "--name-only", commit, "bench/"]
    paths = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    present = {Path(path).stem for path in paths} | {_PORTABLE}
    shared = [name for name in names if name in present]
    if not shared or (are_required and len(shared) < len(names)):
        missing = ", ".join(name for name in names if name not in present)
        raise UsageError(f"commit {commit[:7]} has no bench named {missing}")
    return shared


def compare(commit: str, names: Sequence[str], arguments: Sequence[str], rounds: int) -> int:
    """Print a table for each benchmark. Return 1 if one failed in either tree, and otherwise 0."""
    failures = 0
    for name in names:
        theirs, ours, has_failed = measure(commit, name, arguments, rounds)
        failures += has_failed
        print(f"\n{report(commit[:7], theirs, ours)}\n", flush=True)
    return int(failures > 0)


def measure(
    commit: str, name: str, arguments: Sequence[str], rounds: int
) -> tuple[list[Measurement], list[Measurement], bool]:
    """Return a benchmark's results in the commit and in this tree, and whether any run failed."""
    has_failed = False
    with checkout(commit) as folder:
        if name == _PORTABLE:
            for module in (_PORTABLE, "lockstep"):
                shutil.copy(ROOT / f"bench/{module}.py", folder / "bench")
        trees = {
            commit[:7]: (folder, str(folder / ".venv/bin/python")),
            "this tree": (ROOT, sys.executable),
        }
        measured: dict[str, list[Measurement]] = {label: [] for label in trees}
        for label in turns(*trees, rounds):
            print(f"running {name} in {label}", file=sys.stderr, flush=True)
            code, measurements = _run(*trees[label], name, arguments)
            measured[label] += measurements
            if code:
                has_failed = True
                print(f"{name} exited with code {code} in {label}", file=sys.stderr)
    theirs, ours = measured.values()
    return theirs, ours, has_failed


def turns(first: str, second: str, rounds: int) -> list[str]:
    """Return the order in which two trees run."""
    orders = ((first, second), (second, first))
    return [tree for number in range(rounds) for tree in orders[number % 2]]


def report(label: str, theirs: Iterable[Measurement], ours: Iterable[Measurement]) -> str:
    """Return a table of the results that both trees have. `label` names the other tree."""
    their_medians, our_medians = _medians(theirs), _medians(ours)
    rows = [("result", label, "this tree", "unit", "this tree is")]
    for (name, unit), value in our_medians.items():
        if (other := their_medians.get((name, unit))) is not None:
            values = map(results.format_value, (other, value))
            rows.append((name, *values, unit, _describe_change(name, value, other, unit)))
    lines = [results.format_table(rows) if rows[1:] else "the trees have no result in common"]
    if unmatched := len(their_medians.keys() ^ our_medians.keys()):
        lines.append(f"{unmatched} result(s) that only one tree has are left out")
    return "\n".join(lines)


def _medians(measurements: Iterable[Measurement]) -> dict[tuple[str, str], float]:
    """Return the median over the rounds of each result, by name and unit."""
    values: dict[tuple[str, str], list[float]] = {}
    for name, value, unit in measurements:
        values.setdefault((name, unit), []).append(value)
    return {key: statistics.median(samples) for key, samples in values.items()}


def _describe_change(name: str, ours: float, theirs: float, unit: str) -> str:
    if abs(ours - theirs) <= SAME_WITHIN * abs(theirs):
        return "the same"
    ratio = results.advantage(ours, theirs, unit)
    # A reference measures the machine or another program, so it says nothing about the tree.
    if ratio is None or "reference" in name:
        return f"{ours / theirs:.2f} x the value" if theirs else "different"
    return f"{ratio:.2f} x better" if ratio > 1 else f"{1 / ratio:.2f} x worse"


def _run(
    folder: Path, python: str, name: str, arguments: Sequence[str]
) -> tuple[int, list[Measurement]]:
    """Run a tree's benchmark, and return its exit code and results."""
    argv = [python, "-m", f"bench.{name}", *arguments]
    process = subprocess.run(
        argv, cwd=folder, env=_variables(), stdout=subprocess.PIPE, text=True, check=False
    )
    return process.returncode, list(filter(None, map(results.parse, process.stdout.splitlines())))


def _variables() -> dict[str, str]:
    """Return the environment without settings that would mix the trees, or slow only one."""
    dropped = ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE")
    return {name: value for name, value in os.environ.items() if name not in dropped}


@contextlib.contextmanager
def checkout(commit: str) -> Iterator[Path]:
    """Yield the folder of an installed checkout of a commit, from the cache if possible.

    It is an export, so the repository does not know of it. Raises UsageError.
    """
    cache = cache_path("bench-checkouts")
    cache.mkdir(parents=True, exist_ok=True)
    # A checkout borrows libraries from this environment, so it is valid only together with it.
    environment = zlib.crc32(f"{sys.prefix} {sys.version}".encode() + _requirements())
    folder = cache / f"{commit[:12]}-{environment:08x}"
    with contextlib.ExitStack() as in_use:
        with (cache / "lock").open("w") as cache_lock:
            fcntl.flock(cache_lock, fcntl.LOCK_EX)
            if not (folder / _INSTALLED).exists():
                _install(commit, folder)
            (folder / _INSTALLED).touch()
            fcntl.flock(in_use.enter_context((folder / _INSTALLED).open()), fcntl.LOCK_SH)
            prune(cache)
        yield folder


def _requirements() -> bytes:
    return (ROOT / "pyproject.toml").read_bytes()


def _install(commit: str, folder: Path) -> None:
    """Export a commit, and give it a virtual environment and its generated code.

    The environment sees this one's libraries after its own. Both trees therefore use the same
    Python and the same versions, and pip installs only what the commit needs besides.
    """
    print(f"installing {commit[:7]} in {folder}", file=sys.stderr, flush=True)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
        venv.create(folder / ".venv", symlinks=True)
        libraries = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder / ".venv")}))
        # Such files are read in the order of their names, so the checkout's own comes first.
        (libraries / "zz_borrowed.pth").write_text(sysconfig.get_path("purelib"))
        python = str(folder / ".venv/bin/python")
        for argv in (
            ("pip", "install", "--quiet", "--disable-pip-version-check", "--editable", "."),
            ("compileall", "-q", "api", "applications", "cli", "control", "node", "system"),
        ):
            command = [python, "-m", *argv]
            subprocess.run(command, cwd=folder, env=_variables(), stdout=sys.stderr, check=True)
    except BaseException as error:
        shutil.rmtree(folder, ignore_errors=True)
        if isinstance(error, subprocess.CalledProcessError):
            message = f"commit {commit[:7]} could not be installed: see the output above"
            raise UsageError(message) from None
        raise


def prune(cache: Path) -> None:
    """Delete incomplete checkouts, and the least recently used ones that no comparison is using."""
    folders = [path for path in cache.iterdir() if path.is_dir()]
    complete = [folder for folder in folders if (folder / _INSTALLED).exists()]
    for folder in set(folders) - set(complete):
        shutil.rmtree(folder)
    complete.sort(key=lambda folder: (folder / _INSTALLED).stat().st_mtime)
    for folder in complete[:-CHECKOUTS_MAX]:
        with (folder / _INSTALLED).open() as marker, contextlib.suppress(BlockingIOError):
            fcntl.flock(marker, fcntl.LOCK_EX | fcntl.LOCK_NB)
            (folder / _INSTALLED).unlink()  # first, in case the deletion is interrupted
            shutil.rmtree(folder)
