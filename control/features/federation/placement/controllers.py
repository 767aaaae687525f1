"""The placement controllers of one member in one epoch, and what they learn from the other members.

`feature` feeds this from watches, and the simulation from its own network.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.control.controllers.reconcile import ClusterView, Controller, ReconcileKey
from holdfast.control.features.federation.placement.applier import PlacementApplier
from holdfast.control.features.federation.placement.mirror import PlacementMirror
from holdfast.control.features.federation.placement.publisher import PlacementPublisher
from holdfast.control.features.federation.placement.state import PeerKnowledge
from holdfast.control.features.federation.placement.status import (
    InactivePlacementController,
    PlacementStatusController,
    TemplateStatusController,
)

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import PlacedObject, PlacementReport
    from holdfast.control.features.federation.members import FederationView


class PlacementControllers:
    """Creates the controllers for this cluster's role, and queues their keys with `enqueue`."""

    def __init__(
        self,
        view: ClusterView,
        federation: FederationView,
        enqueue: Callable[[Controller, Iterable[ReconcileKey]], None],
    ) -> None:
        self._view, self._enqueue = view, enqueue
        peers = self._peers = PeerKnowledge(federation)
        self._mirror = PlacementMirror(peers)
        self._followers: list[
            PlacementApplier
            | PlacementPublisher
            | TemplateStatusController
            | PlacementStatusController
        ] = [PlacementApplier(peers)]
        """The controllers that depend on the members' states and reports."""
        self.all: list[Controller] = []
        if federation.coordinates:
            self._followers.insert(0, PlacementPublisher(peers))
            self._followers += [TemplateStatusController(peers), PlacementStatusController(peers)]
        else:
            self.all += [self._mirror, InactivePlacementController(peers)]
        self.all += self._followers

    def set_federation(self, federation: FederationView) -> None:
        """Use a new view of the members. It must have the same coordinator and epoch."""
        self._peers.federation = federation
        for controller in self._followers:
            self._enqueue(controller, controller.members_changed(self._view))

    def update_reports(self, member: str, changes: Mapping[str, PlacementReport | None]) -> None:
        """Apply changes of a peer's reports, by name. None stands for a deleted report."""
        reports = self._peers.reports.setdefault(member, {})
        for name, report in changes.items():
            if report is None:
                reports.pop(name, None)
            else:
                reports[name] = report.report
        for controller in self._followers:
            keys = [key for name in changes for key in controller.report_changed(self._view, name)]
            if keys:
                self._enqueue(controller, keys)

    def forget_reports(self, member: str) -> None:
        """Drop the reports of a peer that is not watched any more."""
        self.update_reports(member, dict.fromkeys(self._peers.reports.get(member, ())))
        del self._peers.reports[member]

    def set_records(self, records: dict[str, PlacedObject] | None) -> None:
        """Replace all records of the coordinator, or forget them with None."""
        self._peers.published = records
        if records is not None:
            self._enqueue(self._mirror, self._mirror.all_keys(self._view))

    def update_records(self, changes: Mapping[str, PlacedObject | None]) -> None:
        """Apply changes of the coordinator's records. They are ignored before `set_records`."""
        if (published := self._peers.published) is None:
            return
        for name, record in changes.items():
            if record is None:
                published.pop(name, None)
            else:
                published[name] = record
        self._enqueue(self._mirror, [ReconcileKey("", name) for name in changes])
