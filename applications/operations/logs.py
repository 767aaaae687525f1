"""Select the logs of an application's services, and say which service has written a line.

A search covers deleted pods, release commands and `run` too, because it selects by labels.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import application_helpers
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService


class LogSelection:
    """The logs of some of an application's `deployed` services, or of all if `chosen` is None."""

    def __init__(
        self,
        application: ApplicationClient,
        deployed: Sequence[DeployedService],
        chosen: Sequence[DeployedService] | None,
    ) -> None:
        self._application, self._deployed, self._chosen = application, deployed, chosen
        self._by_container = {each.container.name: each.name for each in deployed}
        self._hidden = {each.name for each in deployed if chosen is not None and each not in chosen}

    @property
    def service_names(self) -> list[str]:
        """The names of the deployed services whose lines it has."""
        return [each.name for each in self._deployed if each.name not in self._hidden]

    def request(self) -> LogSearchRequest:
        """Return the search for all their lines."""
        application, chosen = self._application, self._chosen
        labels = {each.label[1] for each in chosen or self._deployed}
        if application.is_site:
            selector = _one_of(names.SITE_LABEL, labels or {application.name})
        elif chosen:
            labels |= {names.label_value(f"{each}-run") for each in labels}
            selector = f"{application.selector},{_one_of(names.SERVICE_LABEL, labels)}"
        else:
            selector = application.selector
        request = LogSearchRequest(namespace=application.namespace, label_selector=selector)
        # Otherwise the lines of the others in its pod would count towards a tail.
        if chosen and len(chosen) == 1 and sum(s.key == chosen[0].key for s in self._deployed) > 1:
            request.container = chosen[0].container.name
        return request

    def service_of(self, pod: str, container: str) -> str | None:
        """Return the service that a line belongs to, or None if that was not chosen.

        What Holdfast's own containers write belongs to the service that they prepare. A container
        that no service has, such as that of a removed one, stands for itself.
        """
        if application_helpers.is_container(container) or application_helpers.is_hook(container):
            owners = [each.workload.name for each in self._deployed]
            owners = [name for name in owners if pod.startswith(f"{name}-")]
            container = max(owners, key=len, default=pod.rsplit("-", 2)[0])
        service = self._by_container.get(container, container)
        return None if service in self._hidden else service


def one_off_purpose(pod: str) -> str:
    """Return "release" or "run" if a pod's name shows that it has run such a command, or ""."""
    match = re.search(r"-(?:(release)-[0-9]+|(run))-\w{5}$", pod)
    return match[1] or match[2] if match else ""


def _one_of(label: str, values: set[str]) -> str:
    return f"{label} in ({','.join(sorted(values))})"
