"""Run benchmarks by name, each in its own process: `bin/bench` or `bin/bench density store`.

Arguments after `--` go to the benchmarks. With `--against COMMIT`, each benchmark runs in this tree
and in that commit's, and their results are compared.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import against

LIBRARY = {
    "__init__",
    "__main__",
    "against",
    "cluster",
    "gate",
    "gateway_clients",
    "gateway_from_zero",
    "gateway_objects",
    "gateway_servers",
    "https",
    "load",
    "lockstep",
    "pod_templates",
    "programs",
    "results",
    "slo_load",
    "slo_prometheus",
    "storage_by_hand",
}
"""The modules of this package that are not benchmarks."""
PARTS_OF_OTHERS = {"apiserver", "visitors"}
"""The benchmarks that run only if they are named, because another one includes them."""


def names() -> list[str]:
    """Return the names of the benchmarks: the modules and packages here that are not libraries."""
    folder = Path(__file__).parent
    modules = [path.stem for path in folder.glob("*.py") if path.stem not in LIBRARY]
    return sorted([*modules, *(path.parent.name for path in folder.glob("*/__main__.py"))])


def parse(words: Sequence[str]) -> argparse.Namespace:
    """Parse the command line. Raises UsageError for an unknown name."""
    parser = argparse.ArgumentParser(
        "bin/bench",
        usage="%(prog)s [--against COMMIT [--rounds N]] [NAME ...] [-- ARGUMENT ...]",
        description=__doc__,
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(names()))
    parser.add_argument("--against", metavar="COMMIT", help="the commit to compare this tree with")
    parser.add_argument(
        "--rounds", type=int, metavar="N", help=f"runs in each tree (default: {against.ROUNDS})"
    )
    end = words.index("--") if "--" in words else len(words)
    options = parser.parse_intermixed_args(words[:end])
    options.arguments = list(words[end + 1 :])
    if unknown := [name for name in options.names if name not in names()]:
        known = ", ".join(names())
        raise against.UsageError(f"no bench named {', '.join(unknown)}; there are: {known}")
    if options.rounds is not None and (options.against is None or options.rounds < 1):
        raise against.UsageError("--rounds needs --against, and must be at least 1")
    return options


def main() -> int:
    """Return 1 if a benchmark failed, 2 for a wrong command line, and otherwise 0."""
    try:
        options = parse(sys.argv[1:])
        wanted = options.names or [name for name in names() if name not in PARTS_OF_OTHERS]
        if options.against is not None:
            commit = against.resolve(options.against)
            shared = against.shared_names(commit, wanted, are_required=bool(options.names))
            return against.compare(
                commit, shared, options.arguments, options.rounds or against.ROUNDS
            )
    except against.UsageError as error:
        print(error, file=sys.stderr)
        return 2
    commands = ([sys.executable, "-m", f"bench.{name}", *options.arguments] for name in wanted)
    codes = [subprocess.run(command).returncode for command in commands]
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
