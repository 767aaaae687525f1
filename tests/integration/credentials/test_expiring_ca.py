"""The step that `why -A` prints for a CA near its end replaces that CA (I17)."""

from __future__ import annotations

import random
import time
from pathlib import Path

import pytest

from holdfast.control.access.ca import CertificateLifetimes, open_ca
from tests.cli.advice import cure
from tests.support.hollow_cluster import hollow_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


def test_the_printed_step_replaces_a_ca_that_expires(tmp_path: Path) -> None:
    (data := tmp_path / "control").mkdir(mode=0o700)
    open_ca(data, time.time, random.SystemRandom(), CertificateLifetimes(ca_s=100 * 86400))
    with hollow_cluster(tmp_path) as admin:
        cure(admin, "CAExpiring", "cluster rotate-ca")
        admin.run("create", "deployment", "web", "--image=web", "--replicas=2")
        admin.run("rollout", "status", "deployment/web", "--timeout=1m")
