"""The benchmarks run without the names of earlier releases, so a moved module can break them."""

from __future__ import annotations

import subprocess
import sys

from tests.tidy.source import ROOT


def test_every_benchmark_can_be_imported() -> None:
    files = sorted(path.relative_to(ROOT) for path in (ROOT / "bench").rglob("*.py"))
    modules = [".".join(path.with_suffix("").parts).removesuffix(".__init__") for path in files]
    program = "import importlib, sys; [importlib.import_module(name) for name in sys.argv[1:]]"
    done = subprocess.run(
        [sys.executable, "-c", program, *modules], cwd=ROOT, capture_output=True, text=True
    )
    assert "bench.visitors.proxies" in modules
    assert done.returncode == 0, done.stderr
