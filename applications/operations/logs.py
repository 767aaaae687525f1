"""Select the logs of an application's services, and say which service has written a line.

A search covers deleted pods, release commands and `run` too, because it selects by labels. A report
says to what each pod belongs. Only for a pod that no report has shown does its name decide.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import application_helpers
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.applications.model import names
from holdfast.applications.model.reports import PodPurpose

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport, ReportedPod
    from holdfast.applications.operations.client import ApplicationClient


class LogSelection:
    """The logs of the `chosen` services of a report, or of all if that is None."""

    def __init__(
        self,
        application: ApplicationClient,
        report: ApplicationReport,
        chosen: Collection[str] | None,
    ) -> None:
        self._application, self._deployed = application, report.services
        self._chosen = [each for each in report.services if each.name in (chosen or ())]
        self._by_container = {each.container: each.name for each in report.services}
        self._hidden = set() if chosen is None else {s.name for s in report.services} - {*chosen}
        self._jobs = {each.workload_name for each in report.services if each.workload_kind == "Job"}
        self._pods: dict[str, tuple[str, str]] = {}  # their services and purposes, by name
        self.learn(report.pods)

    @property
    def service_names(self) -> list[str]:
        """The names of the deployed services whose lines it has."""
        return [each.name for each in self._deployed if each.name not in self._hidden]

    def learn(self, pods: Iterable[ReportedPod]) -> None:
        """Remember the pods of a report. Lines may still arrive after a pod is gone."""
        self._pods |= {each.name: (each.service, each.purpose) for each in pods}

    def request(self) -> LogSearchRequest:
        """Return the search for all their lines."""
        application, chosen = self._application, self._chosen
        layout, labels = application.layout, {each.label for each in chosen or self._deployed}
        if not layout.pod_labels:
            selector = _one_of(layout.service_label, labels or {application.name})
        elif chosen:
            labels |= {*map(names.one_off_label, labels)}
            selector = f"{application.selector},{_one_of(layout.service_label, labels)}"
        else:
            selector = application.selector
        request = LogSearchRequest(namespace=application.namespace, label_selector=selector)
        # Otherwise the lines of the others in its pod would count towards a tail.
        workloads = [(each.workload_kind, each.workload_name) for each in self._deployed]
        if (
            len(chosen) == 1
            and workloads.count((chosen[0].workload_kind, chosen[0].workload_name)) > 1
        ):
            request.container = chosen[0].container
        return request

    def service_of(self, pod: str, container: str) -> str | None:
        """Return the service that a line belongs to, or None if that was not chosen.

        What Holdfast's own containers write belongs to the service that they prepare. A container
        that no service has, such as that of a removed one, stands for itself.
        """
        service = self._by_container.get(container, container)
        if application_helpers.is_container(container) or application_helpers.is_hook(container):
            service = self._pods.get(pod, ("", ""))[0] or self._service_named_in(pod)
        return None if service in self._hidden else service

    def purpose_of(self, pod: str) -> PodPurpose:
        """Return whether a pod has run a service, its release command or a one-off command."""
        if pod in self._pods:
            return PodPurpose(self._pods[pod][1])
        match = re.search(r"-(?:(release)-[0-9]+|(run))-\w{5}$", pod)
        if match is None or pod.rpartition("-")[0] in self._jobs:
            return PodPurpose.SERVICE
        return PodPurpose(match[1] or match[2])

    def _service_named_in(self, pod: str) -> str:
        owners = (s.workload_name for s in self._deployed if pod.startswith(f"{s.workload_name}-"))
        owner = max(owners, key=len, default=pod.rsplit("-", 2)[0])
        return self._by_container.get(owner, owner)


def _one_of(label: str, values: set[str]) -> str:
    return f"{label} in ({','.join(sorted(values))})"
