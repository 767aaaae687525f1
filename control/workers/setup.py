"""Connects a pool of API workers to the components of a control node, for `control.main`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.tls import keys
from holdfast.control.store.replicated import members
from holdfast.control.workers.feed import ReplicaFeed
from holdfast.control.workers.messages import ControlNodeState, WorkerSettings
from holdfast.control.workers.pool import ApiWorkerPool
from holdfast.control.workers.services import WorkerDependencies

if TYPE_CHECKING:
    from holdfast.control.access import Authenticator
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.audit.log_backend import AuditLogBackend
    from holdfast.control.cluster.etcd_backend import EtcdBackend
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.cluster.raft_backend import RaftBackend
    from holdfast.control.config import ControlConfig
    from holdfast.control.readiness import ReadinessGate
    from holdfast.control.rest.server import RestServer
    from holdfast.control.verbs.verbs import ApiVerbs


@dataclass(frozen=True)
class WorkerSetup:
    """The components of a control node that its workers use."""

    config: ControlConfig
    ca: CertificateAuthority
    store: RaftBackend | EtcdBackend
    authenticator: Authenticator
    audit: tuple[Auditor, AuditLogBackend] | None

    def create_pool(
        self, server: RestServer, core: ControlManager, verbs: ApiVerbs, readiness: ReadinessGate
    ) -> ApiWorkerPool:
        """Return a pool that has not been started."""
        config, ca = self.config, self.ca
        feed = ReplicaFeed(verbs.cache, self._state_reader(core, readiness))
        self.store.group.watch(lambda _: feed.send_state())
        core.member_list.subscribe(lambda _: feed.send_state())
        # A worker that has seen a new member's row must know that the control node is not alone.
        verbs.cache.subscribe(members.RESOURCE, lambda _: feed.send_state())
        readiness.listeners.append(feed.send_state)
        settings = WorkerSettings(
            ca.pem,
            keys.to_pem(ca.key),
            config.certificate_names,
            config.ranges,
            config.issuers,
            config.dashboard,
            self.audit[0].policy if self.audit else None,
        )
        audit_log = self.audit[1] if self.audit else None
        dependencies = WorkerDependencies(
            settings, feed, verbs, core.registry, self.authenticator, audit_log
        )
        return ApiWorkerPool(config.api_workers, config.log_level, server, dependencies)

    def _state_reader(
        self, core: ControlManager, readiness: ReadinessGate
    ) -> Callable[[], ControlNodeState]:
        store, group = self.store, self.store.group
        cluster_id = store.engine.status().cluster_id
        return lambda: ControlNodeState(
            cluster_id=cluster_id,
            member=group.member,
            leader=group.view.leader,
            leads=group.view.leads,
            term=group.view.term,
            alone=store.alone() and len(group.members()) == 1,
            is_serving=readiness.is_ready,
            addresses=core.member_list.addresses(),
        )
