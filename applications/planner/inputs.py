"""What each stage of a plan reads. It has the request's policy, but not the request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.objects import run_states
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.planner import first_releases

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import RecordedObject, ReleaseBasis
    from holdfast.applications.planner.policies import ReleasePolicy


@dataclass(frozen=True)
class PlanInputs:
    """The facts from which one plan follows."""

    release: str
    """The name of the ApplicationRelease."""
    policy: ReleasePolicy
    """What the request allows and asks for."""
    description: Description
    """What is to be released, with the volumes of its images."""
    unsaved: Mapping[str, Sequence[str]]
    """By service, the paths at which only its running pods have the files."""
    basis: ReleaseBasis
    """The earlier releases."""
    observed: ObservedApplication
    """The live objects and their surroundings."""

    @property
    def spec(self) -> ApplicationSpec:
        """The spec that is to be released."""
        return self.description.spec

    @property
    def live(self) -> LiveTrees:
        """The application's live objects."""
        return self.observed.live

    @property
    def bases(self) -> Mapping[ObjectName, RecordedObject]:
        """The objects as the previous release has described them."""
        return self.basis.previous.objects if self.basis.previous else {}

    @property
    def state_layout(self) -> run_states.StateLayout:
        """How run states are written, both into the objects and into the release's record."""
        return run_states.workload_layout(self.observed.storage_format)

    @property
    def flags(self) -> str:
        """The flags that select the application in `holdfast app`, for advice."""
        return f"-a {self.spec.name} -n {self.observed.namespace}"

    @cached_property
    def has_workloads(self) -> bool:
        """Whether any workload of the application exists."""
        return any(kind in WORKLOADS for kind, _ in self.live)

    @cached_property
    def unwritten(self) -> frozenset[ObjectName]:
        """The objects among `bases` that a first release had not reached when it failed."""
        return first_releases.unwritten_objects(self.basis)


def running_spec(basis: ReleaseBasis) -> ApplicationSpec:
    """Return the spec of the previous release, which is empty if there is none."""
    return basis.previous.description.spec if basis.previous else ApplicationSpec()


def released_variables(basis: ReleaseBasis) -> Mapping[str, bytes]:
    """Return the stored variables of the previous release."""
    return basis.previous.description.values.stored if basis.previous else {}
