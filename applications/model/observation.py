"""What the planner knows about the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from holdfast.api import release
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.applications.model import names
from holdfast.applications.model.ownership import is_own, variables_key

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import ApiObject
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.port_addresses import PortAddress


@dataclass(frozen=True)
class ObservedApplication:
    """An application's surroundings at one moment. `observe` sorts objects into one."""

    namespace: str
    own: Mapping[ObjectName, ApiObject] = field(default_factory=dict)
    """The application's live objects."""
    others: Mapping[ObjectName, ApiObject] = field(default_factory=dict)
    """Other objects of the namespace, whose names are taken. A client may leave some out."""
    has_pool: bool = False
    """Whether the cluster has the storage class of replicated volumes."""
    is_replicated: bool = False
    """Whether the Application has `names.REPLICATED_ANNOTATION`."""
    has_several_nodes: bool = False
    """A client does not look."""
    ingress_class: str = ""
    """The class of new Ingresses if the layout `uses_default_class`, or "" to name none."""
    original: str = ""
    """The namespace from which the Application says that it was copied."""
    policy: NamespacePolicy = field(default_factory=NamespacePolicy)
    """What the namespace allows. A client that may not read it assumes everything."""
    has_machine_ports: bool = True
    """Whether every node declares `machine_ports.FEATURE`. A client assumes that."""
    port_addresses: Mapping[str, Sequence[PortAddress]] = field(default_factory=dict)
    """By Deployment, the machines that have last had its ports. A client does not look."""
    storage_format: int = release.KNOWN
    """The data format that the cluster writes. A client does not ask, because it writes no plan."""
    portless: Container[ObjectName] = ()
    """The Deployments whose pods were seen to listen on no port. A client does not ask either."""

    @cached_property
    def live(self) -> LiveTrees:
        """The application's objects in the form that the merge uses."""
        from holdfast.applications.model import objects

        return objects.trees_of(self.own)

    @cached_property
    def copied_from(self) -> str:
        """The namespace of the original if the application is a copy, or else ""."""
        marks = (each.metadata.annotations.get(names.COPIED_FROM) for each in self.own.values())
        return self.original or next(filter(None, marks), "")

    def status_of(self, workload: ObjectName) -> Any:
        """Return the status of one of the application's workloads, whose type is its kind's."""
        return self.own[workload].status  # type: ignore[attr-defined]

    def stored_variables(self, spec: ApplicationSpec, service: str) -> dict[str, bytes]:
        """Return what the Secret with a service's variables has, including the edits."""
        from holdfast.applications.model import objects

        return objects.data_of(self.live.get(variables_key(spec, service)))


def observe(
    spec: ApplicationSpec, namespace: str, found: Mapping[ObjectName, ApiObject]
) -> ObservedApplication:
    """Return an observation of some objects of the kinds in `names.API_VERSIONS`."""
    own = {key: message for key, message in found.items() if is_own(spec, key, message)}
    others = {key: message for key, message in found.items() if key not in own}
    return ObservedApplication(namespace, own, others)
