"""Test that a cluster restored without its volumes gives no pod an empty directory.

A volume's data must never be silently replaced by an empty directory (promise I12 in
docs/ARCHITECTURE.md).

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import pytest

from tests.integration.drivers import add_ons
from tests.integration.drivers.scenarios import pod_with_claim
from tests.machines.light.journals import volume_directories
from tests.support.cluster import HOLDFAST, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_a_pod_waits_until_the_loss_of_its_volume_is_accepted() -> None:
    with cluster() as lab:
        backup = str(lab.data_dir.parent / "cluster.backup")
        lab.holdfast("up", "--detach")
        add_ons.create_claim(lab, "standard")
        script = "echo kept >> /data/file; trap exit TERM; sleep 1000 & wait"
        lab.apply(pod_with_claim("db", "data", script))
        lab.holdfast("wait", "--for=condition=Ready", "pod/db", "--timeout=60s")
        lab.holdfast("backup", "save", backup)
        lab.holdfast("down", "--purge")
        lab.holdfast("backup", "restore", backup, "--data-dir", str(lab.data_dir))
        lab.holdfast("up", "--detach")

        message_path = "jsonpath={.status.containerStatuses[0].state.waiting.message}"
        until(
            lambda: "is missing" in lab.holdfast("get", "pod", "db", "-o", message_path),
            "the pod to report its missing volume",
        )
        until(lambda: "accept-data-loss=true" in lab.holdfast("events"), "an Event with the remedy")
        assert not volume_directories(lab)
        lab.holdfast("annotate", "pvc", "data", "holdfast.dev/accept-data-loss=true")
        read = (HOLDFAST, "exec", "db", "--", "cat", "/data/file")
        until(lambda: lab.attempt(*read).stdout == "kept\n", "the pod to start anew", 90)
