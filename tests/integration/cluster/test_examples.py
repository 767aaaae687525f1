"""Run the examples that use public images, with the commands in their comments.

The database example is tested in test_claims.py instead.

`lab` is the test cluster, and `command(lab, ...)` runs a command line against it.
"""

from __future__ import annotations

import re

import pytest

from tests.machines.light.examples import command, import_images, run_example
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_pods_and_nginx(one_node: Cluster) -> None:
    import_images(one_node, "busybox:1.37", "nginx:1.28")
    # The example's `kill 1` is ignored until the shell has set its trap. It logs after that.
    command(one_node, "holdfast apply -f examples/pods.yaml")
    until(lambda: one_node.attempt(HOLDFAST, "logs", "one-volume").stdout, "a start in the log")
    output = run_example(one_node, "pods.yaml")
    assert "3/3" in output["holdfast get pods -o wide"]
    for pod in ("two", "three"):
        page = output[f"holdfast exec {pod} -c writer -- wget -qO- http://127.0.0.1/"]
        assert re.search(r"\d\d:\d\d:\d\d", page), page
    count = "holdfast exec three -c counter -- wc -l /logs/access.log"
    assert count in output
    until(lambda: int(command(one_node, count).split()[0]), "the request in the shared log")
    logs_command = "holdfast logs one-volume"
    until(lambda: command(one_node, logs_command).count("\n") == 2, "a second start in the log")
    output = run_example(one_node, "nginx.yaml")
    assert "Welcome to nginx!" in "".join(output.values())
    reader = "holdfast logs deployment/nginx -c reader"
    until(lambda: '"GET / HTTP/1.1" 200' in command(one_node, reader), "the request in the log")
