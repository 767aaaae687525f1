"""Answer the requests below /dashboard/, none of which the REST handler has authenticated."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, NamedTuple

import orjson

from holdfast.api import build_info
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import dashboard_pb2 as wire
from holdfast.api.users.login_links import CREATE_LOGIN
from holdfast.control.access import RequestCredentials
from holdfast.control.access.authentication import bearer_token, is_session
from holdfast.control.access.dashboard_sessions import DashboardSessions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.oidc import OidcLogins
from holdfast.control.dashboard.sockets import DashboardSockets, SocketDependencies
from holdfast.control.rest.handler import DASHBOARD, BodyReader
from holdfast.control.rest.messages import JSON, TEXT, RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.nonresource.etags import cacheable_response, page_not_found
from holdfast.control.rpc.dashboard import NAME as SERVICE

BODY_BYTES_MAX = 16 << 10

DIRECTORY = Path(__file__).with_name("static")
_POLICY = (
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",  # The terminal and the editor generate their styles.
    "img-src 'self' data:",
    "font-src 'self'",
    "connect-src 'self'",
    "frame-ancestors 'none'",
    "base-uri 'none'",
    "form-action 'none'",
)
SECURITY_HEADERS = {
    "Content-Security-Policy": "; ".join(_POLICY),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
_HEADERS = {**SECURITY_HEADERS, "Cache-Control": "no-store"}
_CONTENT_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": TEXT,
}


class DashboardRoutes:
    """The dashboard of one control node."""

    def __init__(
        self,
        deps: SocketDependencies,
        sessions: DashboardSessions,
        oidc: OidcLogins,
        member: int,
    ) -> None:
        """`member` is this control node's ID, with which it redeems login codes at the leader."""
        self._deps = deps
        self._sessions = sessions
        self._oidc = oidc
        self._member = member
        self._sockets = DashboardSockets(deps)
        self._files: dict[str, StaticFile] | None = None
        self._posts: dict[str, Callable[[RestRequest, JsonFields], Awaitable[dict[str, Any]]]] = {
            "api/login": self._login,
            "api/session": self._exchange_token,
            "api/logout": self._logout,
            "api/oidc/start": self._start_oidc,
            "api/oidc/finish": self._finish_oidc,
        }

    async def handle(
        self, request: RestRequest, read: BodyReader
    ) -> RestResponse | UpgradeResponse:
        """Answer a request for /dashboard or a path below it. Raises ApiError."""
        if request.path == DASHBOARD:
            return RestResponse(b"", TEXT, 302, {"Location": f"{DASHBOARD}/"})
        path = request.path.removeprefix(f"{DASHBOARD}/")
        if path.startswith("api/"):
            _require_same_origin(request)
        if path == "api/socket":
            return self._sockets.upgrade(request.credentials.address)
        if path == "api/config":
            return _json({"version": build_info.version(), "oidc": self._oidc.providers()})
        if (post := self._posts.get(path)) is not None:
            return _json(await post(request, await _posted_fields(request, read)))
        if self._files is None:
            self._files = await asyncio.to_thread(load_files)
        return file_response(self._files, request, path)

    async def _login(self, _request: RestRequest, fields: JsonFields) -> dict[str, Any]:
        return await self._redeem(fields.required_text("code"))

    async def _exchange_token(self, request: RestRequest, _fields: JsonFields) -> dict[str, Any]:
        return await self._open_session(request, bearer_token(request.credentials))

    async def _open_session(self, request: RestRequest, token: str) -> dict[str, Any]:
        """Return a session that stands for a token, so that the browser need not keep that."""
        credentials = RequestCredentials(None, f"Bearer {token}", request.credentials.address)
        await self._deps.authenticate(credentials)  # A wrong token does not reach the leader.
        login = await self._deps.leader.call(
            CREATE_LOGIN, wire.CreateLoginRequest(), wire.DashboardLogin, credentials
        )
        return await self._redeem(login.code)

    async def _redeem(self, code: str) -> dict[str, Any]:
        engine = self._deps.cache.engine
        await engine.barrier()
        self._sessions.check_login(code)  # A wrong code does not reach the leader.
        reply = await self._deps.leader.as_member(self._member).unary(
            f"/{SERVICE}/RedeemLogin",
            wire.DashboardLogin(code=code),
            wire.DashboardToken.FromString,
        )
        await engine.barrier()  # This control node must know the session before it is used.
        return {"token": reply.token}

    async def _logout(self, request: RestRequest, _fields: JsonFields) -> dict[str, Any]:
        credentials = RequestCredentials(None, request.credentials.authorization)
        if is_session(credentials):
            await self._deps.authenticate(credentials)
            await self._deps.leader.call(
                f"/{SERVICE}/EndSession",
                wire.EndSessionRequest(),
                wire.EndSessionReply,
                credentials,
            )
            await self._deps.cache.engine.barrier()  # A follower must reject the token from now on.
        return {}

    async def _start_oidc(self, _request: RestRequest, fields: JsonFields) -> dict[str, Any]:
        return {"url": await self._oidc.authorization_url(fields)}

    async def _finish_oidc(self, request: RestRequest, fields: JsonFields) -> dict[str, Any]:
        token = await self._oidc.exchange(fields, request.credentials.address)
        return await self._open_session(request, token)


def _require_same_origin(request: RestRequest) -> None:
    """Reject a request that a browser says comes from another site's page."""
    if request.headers.get("Sec-Fetch-Site", "none") not in ("same-origin", "none"):
        raise ApiError(Reason.FORBIDDEN, "the dashboard accepts no requests from other sites")


async def _posted_fields(request: RestRequest, read: BodyReader) -> JsonFields:
    """Read a small JSON body. Another site's form cannot send that content type."""
    request.require_method("POST")
    length = request.headers.get("Content-Length", "0")
    is_small = length.isdecimal() and len(length) < 9 and int(length) <= BODY_BYTES_MAX
    if not is_small or "Transfer-Encoding" in request.headers:
        raise ApiError(Reason.BAD_REQUEST, f"Content-Length must be at most {BODY_BYTES_MAX}")
    if not int(length):
        return JsonFields({})
    if request.headers.get("Content-Type", "").partition(";")[0].strip() != JSON:
        raise ApiError(Reason.BAD_REQUEST, f"Content-Type must be {JSON}")
    return JsonFields.parse(await read())


def _json(tree: dict[str, Any]) -> RestResponse:
    return RestResponse(orjson.dumps(tree), headers=_HEADERS)


class StaticFile(NamedTuple):
    """A file of the dashboard."""

    data: bytes
    content_type: str
    etag: str


def load_files(directory: Path = DIRECTORY) -> dict[str, StaticFile]:
    """Read all files, by their relative paths. No request's path ever reaches the file system."""
    files = {}
    for path in directory.rglob("*"):
        if path.suffix in _CONTENT_TYPES and path.is_file():
            data = path.read_bytes()
            files[path.relative_to(directory).as_posix()] = StaticFile(
                data, _CONTENT_TYPES[path.suffix], hashlib.sha256(data).hexdigest()[:32]
            )
    return files


def file_response(files: dict[str, StaticFile], request: RestRequest, path: str) -> RestResponse:
    """Return the file at a relative path. Raises ApiError unless the method is GET or HEAD."""
    file = files.get(path or "index.html")
    if file is None:
        return page_not_found()
    response = cacheable_response(request, file.data, file.etag, file.content_type)
    # The names do not change with the contents, so a browser must ask again after an upgrade.
    response.headers = {**response.headers, **SECURITY_HEADERS, "Cache-Control": "no-cache"}
    return response
