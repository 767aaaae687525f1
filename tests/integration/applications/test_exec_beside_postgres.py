"""An interrupted `exec` must not crash a PostgreSQL that is its container's first process."""

from __future__ import annotations

import subprocess

import pytest

from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


def test_an_interrupted_script_does_not_crash_postgres():
    image = public_images.archive("postgres:18")
    with started_cluster() as lab:
        lab.holdfast("image", "import", str(image))
        lab.holdfast("run", "db", "--image=postgres:18", "--env=POSTGRES_PASSWORD=test")
        execute = (HOLDFAST, "exec", "db", "--")
        until(lambda: lab.attempt(*execute, "pg_isready").returncode == 0, "PostgreSQL runs")
        uid = lab.holdfast("get", "pod", "db", "-o", "jsonpath={.metadata.uid}")
        # A command without children is still ended, and a script is left to finish.
        for script in ("exec usleep 600000000", "/bin/usleep 8000000 | cat; true"):
            command = [*lab.home.entering, *execute, "sh", "-c", script]
            with subprocess.Popen(command, env=lab.environment) as client:
                until(lambda: lab.processes_of(uid, b"usleep\0"), "the command runs")
                client.kill()
            until(lambda: not lab.processes_of(uid, b"usleep"), "the command ends")
        assert "terminating any other active server processes" not in lab.holdfast("logs", "db")
