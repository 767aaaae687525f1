"""critest confirms that the second runtime is set up as a conforming CRI runtime."""

from __future__ import annotations

import re
import sys

import pytest

from tests.clients.conformance import registry
from tests.integration.runtimes import critest
from tests.machines.light import runtimes
from tests.machines.light.containers import container_host

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3000)]


def test_critest(tmp_path):
    program, archives = critest.program(), critest.archives(tmp_path)
    with container_host(runtime=runtimes.second()) as host, registry.serving(host.home, archives):
        endpoint = f"unix://{host.containerd.socket}"
        result = host.home.attempt(
            *("env", f"TMPDIR={host.directory}", str(program), "--ginkgo.no-color"),
            *(f"--runtime-endpoint={endpoint}", f"--image-endpoint={endpoint}"),
            f"--ginkgo.skip={'|'.join(critest.SKIPPED)}",
            timeout_s=1800,
        )
    sys.stdout.write(result.stdout + result.stderr)
    assert result.returncode == 0
    assert re.search(r"SUCCESS! -- \d\d+ Passed", result.stdout)
