"""The README's tour on Debian 13: `holdfast up` with cgroup v2, AppArmor and Python 3.13."""

from __future__ import annotations

import pytest

from tests.integration.ansible.playbooks import ROOT, bundle
from tests.machines import emulated, sets
from tests.support.readme import tour

pytestmark = [pytest.mark.integration, pytest.mark.timeout(5400)]


def test_every_command_of_the_tour_works() -> None:
    with (
        sets.booted(control=0) as machines,
        emulated.booted(machines, bundle(emulated.SUITE)) as machine,
    ):
        # The machine has no package index, so `bin/holdfast` links to the installed release
        # instead of running from a clone of the repository.
        machine.run(f"mkdir bin examples; ln -s {machine.release_directory}/bin/holdfast bin/")
        machine.run("cat >examples/web.yaml", (ROOT / "examples/web.yaml").read_text())
        for line in tour():
            result = machine.attempt(line)
            if result.returncode:
                logs = machine.attempt("tail -n 30 /var/lib/holdfast/logs/*").stdout
                pytest.fail(f"{line}\n{result.stdout}\n{result.stderr}\n{logs}")
            if line.startswith("curl") or "wget" in line:
                assert "web-" in result.stdout, f"{line}: {result.stdout}"
        list_leftovers = "find /var/lib /sys/fs/cgroup -maxdepth 1 -name 'holdfast*'; ip -o link"
        assert "holdfast" not in machine.run(list_leftovers)
