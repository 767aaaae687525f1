"""Today's playbooks upgrade a cluster of the last release's playbooks, and can roll back to it."""

from __future__ import annotations

import pytest

from tests.integration.ansible import released
from tests.integration.ansible.playbooks import apply_web, play
from tests.machines import sets
from tests.released.commits import RELEASES
from tests.support.installed_cluster import FIRST, InstalledCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

VARIABLES = ("-e", "{holdfast_labels: {zone: a}, holdfast_max_pods: 77}")


def test_no_pod_restarts() -> None:
    released.bundle(RELEASES[-1])
    with sets.booted(1, 1, prepared=True) as machines:
        cluster = InstalledCluster(machines)

        def releases() -> set[str]:
            link = ("readlink", "/opt/holdfast/current")
            return {cluster.run(name, *link).strip() for name in cluster.names}

        released.install(machines, RELEASES[-1], *VARIABLES)
        apply_web(machines)
        cluster.holdfast("rollout", "status", "deployment/web", "--timeout=3m")
        (old,), containers = releases(), cluster.containers()

        play(machines, "site", *VARIABLES)
        assert old not in releases()
        assert cluster.run(FIRST, "dpkg-query", "--show", "holdfast")
        assert cluster.containers() == containers
        assert not any(play(machines, "site", *VARIABLES).changed.values())

        play(machines, "upgrade", *VARIABLES, f"-eholdfast_release={old}")
        assert releases() == {old}
        cluster.holdfast("exec", "deployment/web", "--", "true")
        assert cluster.containers() == containers
        assert cluster.items("nodes")[0]["status"]["capacity"]["pods"] == "77"
