"""Report the containers and pods of a watched project, for a command that follows its logs."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport
from holdfast.applications.commands.compose import starts
from holdfast.applications.operations import container_rows

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot, ProjectWatch


class FollowedReport:
    """The report of a watch. It is made only when it is read after a change."""

    def __init__(self, watch: ProjectWatch) -> None:
        self._watch = watch
        self._reported: ProjectSnapshot | None = None
        self._report = ApplicationReport()

    def current(self) -> ApplicationReport:
        """Return the newest report. Raises ApiError if the watch has failed."""
        if (snapshot := self._watch.snapshot) is not self._reported:
            self._reported, self._report = snapshot, _report_of(snapshot, time.time())
        return self._report


def _report_of(snapshot: ProjectSnapshot, now: float) -> ApplicationReport:
    """Return a report in which a pod has the name of the one that it replaces while both run."""
    deployed = snapshot.services
    report = ApplicationReport(
        services=map(container_rows.service_row, deployed),
        containers=container_rows.container_rows(deployed, snapshot.containers, {}, now),
        pods=container_rows.pod_rows(deployed, snapshot.pods, snapshot.jobs),
    )
    coming = {
        (each.service, each.pod.metadata.name): each.name
        for service in deployed
        if snapshot.replica_sets
        for each in starts.current_containers(snapshot, service)
        if each.pod is not None
    }
    for row in report.containers:
        row.name = coming.get((row.service, row.pod), row.name)
    return report
