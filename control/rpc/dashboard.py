"""The Dashboard service, which creates and redeems login codes and ends sessions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from google.protobuf.message import Message

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import MEMBERS, Identity, federation_member_name
from holdfast.api.rpc.v1 import dashboard_pb2 as wire
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.users.login_links import SESSION_S_MAX
from holdfast.control.access import RequestCredentials
from holdfast.control.access.authentication import bearer_token
from holdfast.control.access.dashboard_sessions import CertifiedUser, DashboardSessions
from holdfast.control.rpc.interceptors import Authenticate, credentials_from_context, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Dashboard"

_Method = Callable[[Any, Identity, RequestCredentials], Awaitable[Message]]


class DashboardAccess(NamedTuple):
    """What the service needs from a control node whose dashboard is enabled."""

    sessions: DashboardSessions
    certified_user: Callable[[RequestCredentials], CertifiedUser]
    """Returns the owner of the certificate in credentials that were authenticated."""


class DashboardService:
    """Implements holdfast.api.rpc.v1.Dashboard. `access` is None if the dashboard is disabled."""

    def __init__(
        self,
        access: DashboardAccess | None,
        authenticate: Authenticate,
        require: RequireLeader,
        flow_control: FlowController,
    ) -> None:
        self._optional_access = access
        self._authenticate = authenticate
        self._require = require
        self._flow_control = flow_control

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        methods: dict[str, tuple[type[Message], _Method]] = {
            "CreateLogin": (wire.CreateLoginRequest, self._create_login),
            "RedeemLogin": (wire.DashboardLogin, self._redeem_login),
            "EndSession": (wire.EndSessionRequest, self._end_session),
        }
        handlers = {name: self._unary(name, *method) for name, method in methods.items()}
        return ServiceHandler(NAME, handlers)

    def _unary(self, name: str, request_type: type[Message], method: _Method) -> MethodHandler:
        """Return the handler of a method that needs the caller's credentials too."""

        async def identify(context: ServerCall) -> tuple[Identity, RequestCredentials]:
            return await self._authenticate(context), credentials_from_context(context)

        async def call(request: Any, caller: tuple[Identity, RequestCredentials]) -> Message:
            await self._require()
            with await self._flow_control.acquire(caller[0]):
                return await method(request, *caller)

        return unary(f"Dashboard/{name}", identify, request_type, call)

    @property
    def _access(self) -> DashboardAccess:
        if self._optional_access is None:
            message = "the dashboard is disabled: the leader runs with --no-dashboard"
            raise ApiError(Reason.BAD_REQUEST, message + " or without the REST API")
        return self._optional_access

    async def _create_login(
        self, request: wire.CreateLoginRequest, identity: Identity, credentials: RequestCredentials
    ) -> wire.DashboardLogin:
        if credentials.impersonation:
            message = "a login link cannot impersonate: run the command with that user's kubeconfig"
            raise ApiError(Reason.FORBIDDEN, message)
        is_cluster = MEMBERS in identity.groups or federation_member_name(identity)
        if identity.node or identity.gateway or is_cluster:
            raise ApiError(Reason.FORBIDDEN, f'"{identity.name}" cannot sign in to the dashboard')
        if not 0 <= request.session_s <= SESSION_S_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"session_s must be from 0 to {SESSION_S_MAX}")
        credential = bearer_token(credentials) or self._access.certified_user(credentials)
        code = await self._access.sessions.create_login(
            identity.name, credential, request.session_s
        )
        return wire.DashboardLogin(code=code)

    async def _redeem_login(
        self, request: wire.DashboardLogin, identity: Identity, _credentials: RequestCredentials
    ) -> wire.DashboardToken:
        if MEMBERS not in identity.groups:
            raise ApiError(Reason.FORBIDDEN, "only control nodes redeem login codes")
        return wire.DashboardToken(token=await self._access.sessions.redeem_login(request.code))

    async def _end_session(
        self, _request: wire.EndSessionRequest, _identity: Identity, credentials: RequestCredentials
    ) -> wire.EndSessionReply:
        await self._access.sessions.end(bearer_token(credentials))
        return wire.EndSessionReply()
