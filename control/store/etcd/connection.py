"""The etcd client: it uses one member at a time, fails over, and translates errors.

When one caller finds a member unresponsive, all calls and streams on that member are aborted and
move to the next. Lease renewal notices a frozen member first, so it usually triggers the failover.
Every request is safe to resend, because a transaction's preconditions (etcd's compares) keep it
from being applied twice. `call` therefore retries until its deadline. If a user is configured, an
auth token is requested on first use, and again whenever etcd rejects the token.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from enum import StrEnum
from pathlib import Path
from typing import Any, Protocol, TypeVar

# grpcio reads these when it is first imported, so no other module may import it. Our programs fork
# only to exec, and its fork handlers can crash the child of a busy process. Its errors reach our
# own log as well, so its log lines would only repeat them.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

import grpc
import grpc.aio

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.api.etcd.v1 import etcd_pb2_grpc
from holdfast.control.store.engine import DiskFullError, StoreError
from holdfast.control.store.etcd.target import EtcdTarget
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import next_backoff_s

T = TypeVar("T")
GrpcioError = grpc.aio.AioRpcError
"""What the stubs of an `EtcdMember` raise."""
Metadata = Sequence[tuple[str, str]]

ATTEMPT_S = 1.5
"""How long to wait for one member before trying the next."""
RETRY_TIMEOUT_S = 10.0
PAUSE_S, PAUSE_MAX_S = 0.02, 0.25
"""The initial and maximum delay between attempts. The delay doubles each time."""
OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Despite its name, gRPC uses this option as the minimum timeout of a connection attempt.
    ("grpc.min_reconnect_backoff_ms", 1_000),
    ("grpc.max_reconnect_backoff_ms", 200),
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    # etcd disconnects clients that ping more often than every 5 s
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
)
_FAILOVER_CODES = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.UNKNOWN,
}


class EtcdErrorText(StrEnum):
    """etcd's exact error messages.

    Many errors share a gRPC code, so etcd's own client also identifies them by text
    (api/v3rpc/rpctypes/error.go).
    """

    COMPACTED = "etcdserver: mvcc: required revision has been compacted"
    TOO_LARGE = "etcdserver: request is too large"
    NO_SPACE = "etcdserver: mvcc: database space exceeded"
    INVALID_TOKEN = "etcdserver: invalid auth token"  # noqa: S105
    OLD_TOKEN = "etcdserver: revision of auth store is old"  # noqa: S105
    NO_USER = "etcdserver: user name is empty"
    LEARNER = "etcdserver: rpc not supported for learner"


TOO_LARGE_FOR_GRPC = "grpc: received message larger than max"
"""The prefix of the error that grpc-go returns before etcd sees an oversized request.

Its code is the generic RESOURCE_EXHAUSTED (grpc-go's rpc_util.go).
"""


class EtcdUnreachableError(StoreError):
    """No member responded in time. The request may have been applied."""


class EtcdCompactedError(StoreError):
    """The requested etcd revision has been compacted."""


class EtcdTooLargeError(StoreError):
    """The request exceeds etcd's size limit and was not applied."""


class EtcdDeniedError(StoreError):
    """etcd denied this user permission. The request was not applied."""


class EtcdTokenError(EtcdUnreachableError):
    """etcd rejected the auth token. The next call requests a new one."""


class EtcdUnaryMethod(Protocol):
    """A unary method of a gRPC stub."""

    def __call__(self, request: Any, *, timeout: float, metadata: Metadata) -> Awaitable[Any]:
        """Begin the call."""


class EtcdMember:
    """A connection to one member of etcd."""

    def __init__(self, host: str, credentials: grpc.ChannelCredentials | None) -> None:
        self.host = host
        if credentials:
            self.channel = grpc.aio.secure_channel(host, credentials, options=OPTIONS)
        else:
            self.channel = grpc.aio.insecure_channel(host, options=OPTIONS)
        self.kv = etcd_pb2_grpc.KVStub(self.channel)
        self.watch = etcd_pb2_grpc.WatchStub(self.channel)
        self.lease = etcd_pb2_grpc.LeaseStub(self.channel)
        self.maintenance = etcd_pb2_grpc.MaintenanceStub(self.channel)
        self.auth = etcd_pb2_grpc.AuthStub(self.channel)
        self.waits: set[asyncio.Timeout] = set()
        """The timeouts of the calls that wait for this member."""


class EtcdClient:
    """A client for all members of one etcd cluster. The caller must `close` it."""

    def __init__(self, target: EtcdTarget) -> None:
        """Read the target's credential files. Raise StoreError if one is unreadable."""
        self.target = target
        self._credentials = _credentials(target)
        self._password = _read(target.password_file).decode().strip()
        self._members: dict[str, EtcdMember] = {}
        self._current = 0
        self._token = ""
        self._token_lock = asyncio.Lock()  # lets only one caller request a token

    @property
    def member(self) -> EtcdMember:
        """The member in use."""
        host = self.target.hosts[self._current]
        if host not in self._members:
            self._members[host] = EtcdMember(host, self._credentials)
        return self._members[host]

    def fail_over(self, member: EtcdMember) -> None:
        """Fail over from an unresponsive member, and abort the calls that wait for it."""
        if member is not self.member or len(self.target.hosts) == 1:
            return
        self._current = (self._current + 1) % len(self.target.hosts)
        now = asyncio.get_running_loop().time()
        for wait in member.waits:
            if not wait.expired():
                wait.reschedule(now)

    @asynccontextmanager
    async def waiting_for(
        self, member: EtcdMember, timeout_s: float | None = None
    ) -> AsyncIterator[None]:
        """Abort the enclosed block if the client fails over from `member`, or after `timeout_s`.

        It then raises EtcdUnreachableError. A timeout also causes a failover.
        """
        if member is not self.member:
            raise self._unresponsive(member)
        wait = concurrency.timeout(timeout_s)
        try:
            async with wait:
                member.waits.add(wait)
                try:
                    yield
                finally:
                    member.waits.discard(wait)
        except TimeoutError:
            self.fail_over(member)
            raise self._unresponsive(member) from None

    def _unresponsive(self, member: EtcdMember) -> EtcdUnreachableError:
        return EtcdUnreachableError(f"{self.target} does not answer ({member.host}: timed out)")

    async def close(self) -> None:
        """Close all connections."""
        members, self._members = self._members, {}
        for member in members.values():
            await member.channel.close()

    async def call(
        self,
        method: Callable[[EtcdMember], Any],
        request: Any,
        retry_timeout_s: float = RETRY_TIMEOUT_S,
    ) -> Any:
        """Retry a request until a member responds. Raise StoreError or a subclass on failure.

        `method` returns the gRPC method to call on a member, as in `lambda member: member.kv.Txn`.
        """
        now = asyncio.get_running_loop().time
        deadline, pause = now() + retry_timeout_s, PAUSE_S
        while True:
            try:
                return await self.attempt(
                    method, request, max(min(ATTEMPT_S, deadline - now()), 0.05)
                )
            except EtcdUnreachableError:
                if now() + pause >= deadline:
                    raise
                await asyncio.sleep(pause)
                pause = next_backoff_s(pause, PAUSE_S, PAUSE_MAX_S)

    async def attempt(
        self, method: Callable[[EtcdMember], Any], request: Any, timeout_s: float = ATTEMPT_S
    ) -> Any:
        """Send a request once.

        If the member is unreachable, switch to the next one and raise EtcdUnreachableError. Other
        failures raise other StoreErrors.
        """
        member = self.member
        try:
            metadata = await self.metadata(member)
            unary: EtcdUnaryMethod = method(member)
            async with self.waiting_for(member):
                return await unary(request, timeout=timeout_s, metadata=metadata)
        except GrpcioError as error:
            translated = self.translate_error(error, member)
            if isinstance(translated, EtcdUnreachableError) and not isinstance(
                translated, EtcdTokenError
            ):
                self.fail_over(member)
            raise translated from error

    async def metadata(self, member: EtcdMember) -> Metadata:
        """Return the call metadata, with an auth token if there is a user. Raises GrpcioError."""
        if not self.target.user:
            return ()
        async with self._token_lock:
            if not self._token:
                request = etcd.AuthenticateRequest(name=self.target.user, password=self._password)
                reply = await member.auth.Authenticate(request, timeout=ATTEMPT_S)
                self._token = reply.token
        return (("token", self._token),)

    def renew(self, lease: int, timeout_s: float) -> bool:
        """Renew a lease over a connection of its own, and return whether that succeeded.

        This blocks, and is the only method that another thread may call.
        """
        host, token = self.target.hosts[self._current], self._token
        if self._credentials:
            channel = grpc.secure_channel(host, self._credentials, OPTIONS)
        else:
            channel = grpc.insecure_channel(host, OPTIONS)
        with channel, suppress(grpc.RpcError):
            replies = etcd_pb2_grpc.LeaseStub(channel).LeaseKeepAlive(
                iter([etcd.LeaseKeepAliveRequest(ID=lease)]),
                timeout=timeout_s,
                metadata=(("token", token),) if token else (),
            )
            return any(reply.TTL > 0 for reply in replies)
        return False

    def forget_token(self) -> None:
        """Discard the auth token, so that the next call requests a new one."""
        self._token = ""

    def translate_error(self, error: GrpcioError, member: EtcdMember) -> StoreError:
        """Translate a gRPC error into a StoreError."""
        code, text = error.code(), error.details() or error.code().name
        detail = text.removeprefix("etcdserver: ")
        if text == EtcdErrorText.COMPACTED:
            return EtcdCompactedError(f"{self.target}: {detail}")
        if text == EtcdErrorText.TOO_LARGE or text.startswith(TOO_LARGE_FOR_GRPC):
            return EtcdTooLargeError(
                f"{self.target} rejects a request of this size (see its --max-request-bytes): "
                f"{detail}"
            )
        if text == EtcdErrorText.NO_SPACE:
            return DiskFullError(
                f"{self.target} is full: raise its quota or compact and defragment it, then "
                "disarm its NOSPACE alarm"
            )
        if text in (EtcdErrorText.INVALID_TOKEN, EtcdErrorText.OLD_TOKEN):
            self.forget_token()
            return EtcdTokenError(detail)
        if text == EtcdErrorText.NO_USER:
            return StoreError(f"{self.target} needs a user: etcd://USER@… and ?password-file=FILE")
        if code is grpc.StatusCode.PERMISSION_DENIED:
            return EtcdDeniedError(f"{self.target} refuses: {detail}")
        if text == EtcdErrorText.LEARNER:  # a learner serves no such requests, so try a voter
            return EtcdUnreachableError(
                f"{self.target}: {member.host} is a learner, not a voting member"
            )
        if code in _FAILOVER_CODES or code is grpc.StatusCode.RESOURCE_EXHAUSTED:
            return EtcdUnreachableError(f"{self.target} does not answer ({member.host}: {detail})")
        return StoreError(f"{self.target} refuses: {detail}")


def _credentials(target: EtcdTarget) -> grpc.ChannelCredentials | None:
    if target.ca is None:
        return None
    key, cert = _read(target.key), _read(target.cert)
    return grpc.ssl_channel_credentials(_read(target.ca), key or None, cert or None)


def _read(path: Path | None) -> bytes:
    """Return a file's contents, or b"" for None. Raise StoreError if it is unreadable."""
    if path is None:
        return b""
    try:
        return path.read_bytes()
    except OSError as error:
        raise StoreError(f"{path}: {error.strerror}") from error
