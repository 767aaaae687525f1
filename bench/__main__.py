"""Run benchmarks by name, each in its own process: `bin/bench` or `bin/bench density store`."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

LIBRARY = {
    "__init__",
    "__main__",
    "cluster",
    "gateway_clients",
    "gateway_from_zero",
    "gateway_objects",
    "gateway_servers",
    "https",
    "load",
    "pod_templates",
    "programs",
    "results",
    "slo_load",
    "slo_prometheus",
}
"""The modules of this package that are not benchmarks."""


def names() -> list[str]:
    """Return the names of the benchmarks: the modules in this package that are not libraries."""
    return sorted(
        path.stem for path in Path(__file__).parent.glob("*.py") if path.stem not in LIBRARY
    )


def main() -> int:
    """Return 1 if a benchmark failed, 2 for an unknown name, and otherwise 0."""
    wanted = sys.argv[1:] or names()
    unknown = [name for name in wanted if name not in names()]
    if unknown:
        print(
            f"no bench named {', '.join(unknown)}; there are: {', '.join(names())}", file=sys.stderr
        )
        return 2
    codes = [subprocess.run([sys.executable, "-m", f"bench.{name}"]).returncode for name in wanted]
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
