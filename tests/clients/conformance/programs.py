"""Build and cache the conformance suite and its tools, from the Go module in `suite/`.

They are compiled without optimisation, which is much faster and matters little because the tests
mostly wait. `python -m tests.clients.conformance.programs` builds the suite ahead of a run.
"""

from __future__ import annotations

import functools
import json
import os
import subprocess
import tempfile
import zlib
from pathlib import Path

import yaml

from tests.clients import go_builds, kubectl
from tests.clients.conformance import results

MODULE = Path(__file__).with_name("suite")
_NAME = f"conformance-{kubectl.VERSION}"


def suite() -> Path:
    """Return the test binary: HOLDFAST_CONFORMANCE, or the cached build."""
    if override := os.environ.get("HOLDFAST_CONFORMANCE"):
        return Path(override)
    checksum = zlib.crc32((MODULE / "suite_test.go").read_bytes())
    return _build_program(f"{_NAME}-{checksum:08x}.test", ".", *go_builds.TEST_BINARY)


def tool(package: str) -> Path:
    """Return the path of a program that go.mod lists as a tool, building it if necessary."""
    return _build_program(f"{_NAME}/{package.rpartition('/')[2]}", package, "build")


def test_binary(module: str, version: str, package: str) -> Path:
    """Return the compiled tests of a package in another module, building them if necessary."""
    folder = json.loads(go_builds.go(Path("/"), "mod", "download", "-json", f"{module}@{version}"))
    name, verb = f"{Path(package).name}-{version}", (*go_builds.TEST_BINARY, "-mod=readonly")
    return _build_program(name, f"./{package}", *verb, module=Path(folder["Dir"]))


@functools.cache
def source() -> Path:
    """Return the folder of the k8s.io/kubernetes module."""
    return go_builds.module_folder(MODULE, "k8s.io/kubernetes")


def published() -> list[str]:
    """Return the names of all conformance tests."""
    text = (source() / "test/conformance/testdata/conformance.yaml").read_bytes()
    return sorted(test["codename"] for test in yaml.load(text, yaml.CSafeLoader))


def compiled_tests() -> list[str]:
    """Return the names of all tests in the binary, from a dry run that needs no cluster."""
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder) / "report.json"
        command = [str(suite()), "--ginkgo.dry-run", f"--ginkgo.json-report={report}"]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)
        return results.names(json.loads(report.read_bytes()))


def _build_program(name: str, package: str, *verb: str, module: Path = MODULE) -> Path:
    flags = (go_builds.NO_OPTIMIZATION, kubectl.LINKING)
    return go_builds.compiled(name, module, package, *verb, *flags)


if __name__ == "__main__":
    suite()
