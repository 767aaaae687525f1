"""Build the dashboard's parts for `control.main`. Most of them load with the first request."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.control.access.dashboard_sessions import DashboardSessions
from holdfast.control.rpc.dashboard import DashboardAccess

if TYPE_CHECKING:
    from holdfast.control.access import Authenticator
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.config import ControlConfig
    from holdfast.control.readiness import ReadinessGate
    from holdfast.control.rest.handler import BodyReader, DashboardHandler
    from holdfast.control.rest.leader_client import LeaderClient
    from holdfast.control.rest.messages import RestRequest, RestResponse, UpgradeResponse
    from holdfast.control.store.engine import Engine
    from holdfast.control.verbs.verbs import ApiVerbs


class DashboardSetup:
    """The dashboard's parts. Each is None if the dashboard is disabled."""

    def __init__(
        self,
        config: ControlConfig,
        engine: Engine,
        clock: Callable[[], float],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._config = config
        self._clock = clock
        is_enabled = config.dashboard and config.rest
        self.sessions = DashboardSessions(engine, clock, random_bytes) if is_enabled else None

    def access(self, authenticator: Authenticator) -> DashboardAccess | None:
        """Return the part for the gRPC server."""
        if self.sessions is None:
            return None
        return DashboardAccess(self.sessions, authenticator.certified_user)

    def handler(
        self,
        verbs: ApiVerbs,
        leader: LeaderClient,
        readiness: ReadinessGate,
        auditor: Auditor | None,
        member: int,
    ) -> DashboardHandler | None:
        """Return the part for the REST server. `member` is this control node's ID."""
        sessions, config, clock = self.sessions, self._config, self._clock
        if sessions is None:
            return None

        def load() -> DashboardHandler:
            from holdfast.control.dashboard.extensions import extensions
            from holdfast.control.dashboard.oidc import OidcLogins
            from holdfast.control.dashboard.routes import DashboardRoutes
            from holdfast.control.dashboard.sockets import SocketDependencies

            extensions()
            deps = SocketDependencies(
                verbs.cache, verbs.flow_control, leader, readiness.authenticate, clock, auditor
            )
            oidc = OidcLogins(config.issuers, config.oidc_client_secret, clock)
            return DashboardRoutes(deps, sessions, oidc, member).handle

        loaded: DashboardHandler | None = None

        async def handle(request: RestRequest, read: BodyReader) -> RestResponse | UpgradeResponse:
            nonlocal loaded
            if loaded is None:  # Importing on the event loop would stall it.
                routes = await asyncio.to_thread(load)
                loaded = loaded or routes
            return await loaded(request, read)

        return handle
