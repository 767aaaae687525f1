"""The package, and one cluster of three control nodes that the tests share and leave healthy.

With HOLDFAST_LIFECYCLE_DIR=DIR, the cluster stays booted in DIR and the next run reuses it, with
the code that it has. `python -m tests.machines down --dir DIR` removes it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.lifecycle import applications
from tests.machines import packages, sets
from tests.support.installed_cluster import InstalledCluster


@pytest.fixture(scope="session")
def package() -> Path:
    """Return the Debian package of this checkout."""
    return packages.build()


@pytest.fixture(scope="session")
def cluster() -> Iterator[InstalledCluster]:
    """Yield the machines control-1 to control-3, which run the `applications`."""
    with contextlib.ExitStack() as stack:
        if not (kept := os.environ.get("HOLDFAST_LIFECYCLE_DIR")):
            machines = stack.enter_context(sets.booted(3, same=True, installed=True))
        elif Path(kept, "set.json").exists():
            machines = sets.Machines(Path(kept))
        else:
            system = sets.MachineSystem(installed=True)
            machines = sets.up(Path(kept), 3, colocated=True, system=system)
        installed = InstalledCluster(machines)
        for name, step in (
            ("created", InstalledCluster.create),
            ("has-database", applications.deploy_database),
            ("has-web", applications.deploy_web),
        ):
            if not (done := machines.directory / name).exists():
                step(installed)
                done.touch()
        yield installed
