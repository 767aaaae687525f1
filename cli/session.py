"""Connection flags, client and event loop for every command that talks to a cluster.

    @click.command("get")
    @session.flags
    def command(target: ClusterTarget, ...) -> None:
        session.run(target, lambda client: get(client, ...))

An ApiError propagates to `cli.main`, which prints it.
"""

from __future__ import annotations

import contextlib
import functools
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.cli import completers
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.client import Client, Endpoint
    from holdfast.api.kubeconfig import Config
    from holdfast.cli.input.discovery import ApiExtensions

_Reply = TypeVar("_Reply", bound="Message")
_Result = TypeVar("_Result")

APPLY_MANAGER = "kubectl-client-side-apply"
"""The field manager of client-side apply, as in kubectl, and of the commands for applications."""
SELF_SUBJECT_REVIEWS = "selfsubjectreviews.authentication.k8s.io"
_OPTIONS = (
    "namespace_",
    "context_",
    "kubeconfig_",
    "as_user_",
    "as_group_",
    "as_uid_",
    "server_",
    "token_",
)
LOCAL_KUBECONFIG = Path("/var/lib/holdfast/admin.kubeconfig")
"""The kubeconfig of the cluster that `holdfast up` runs on this machine.

Unless --kubeconfig or $KUBECONFIG is set, `local_kubeconfig` chooses between it and ~/.kube/config.
"""
CONTROL_UNIT = Path("/etc/systemd/system/holdfast-control.service")
"""It exists on an installed control node."""


@dataclass(frozen=True, slots=True)
class ClusterTarget:
    """The cluster, namespace and identity that the flags select.

    None means that a flag is unset.
    """

    kubeconfig: str | None
    context: str | None
    namespace_flag: str | None
    impersonation: tuple[tuple[str, str], ...] = ()
    """The impersonation metadata from --as, --as-group and --as-uid."""
    server: str | None = None
    token: str | None = field(default=None, repr=False)

    @property
    def config(self) -> Config:
        """Return the kubeconfig with the flags applied to the context. Raises ApiError."""
        from holdfast.api.kubeconfig import resolution

        if "" in (self.server, self.token):  # as from a variable that is not set
            raise ApiError(Reason.BAD_REQUEST, "--server and --token must not be empty")
        is_default = not (self.kubeconfig or os.environ.get("KUBECONFIG"))
        if is_default and not any(map(os.path.exists, self.files)) and CONTROL_UNIT.exists():
            step = "use sudo" if os.geteuid() else "run `holdfast repair`"
            message = f"there is no kubeconfig at {LOCAL_KUBECONFIG} that you can read: {step}"
            raise ApiError(Reason.NOT_FOUND, message)
        config = self.stored_config
        return resolution.resolve(config, self.context, self.server or "", self.token or "")

    @property
    def stored_config(self) -> Config:
        """Return the kubeconfig as it is stored, which needs no network. Raises ApiError."""
        from holdfast.api import kubeconfig

        config = kubeconfig.read(self.files)
        is_default = not (self.kubeconfig or os.environ.get("KUBECONFIG"))
        if not is_default or len(config.paths) == 1:
            return config
        from holdfast.cli import local_kubeconfig

        return local_kubeconfig.choose(config, kubeconfig.read(config.paths[1:]), self.context)

    @property
    def endpoint(self) -> Endpoint:
        """Return the addresses and the identity to connect with. Raises ApiError."""
        config = self.config
        from holdfast.api import kubeconfig

        found = kubeconfig.endpoint(config, self.context)
        return replace(found, impersonation=self.impersonation or found.impersonation)

    @property
    def files(self) -> tuple[Path, ...]:
        """Return the kubeconfig files to read, in order of precedence."""
        from holdfast.api import kubeconfig

        paths = kubeconfig.paths(self.kubeconfig, os.environ, Path.home())
        explicit = self.kubeconfig or os.environ.get("KUBECONFIG")
        return (
            paths
            if explicit or not os.access(LOCAL_KUBECONFIG, os.R_OK)
            else (LOCAL_KUBECONFIG, *paths)
        )

    @property
    def namespace(self) -> str:
        """Return the namespace from -n, else from the context, else "default".

        This also works without a kubeconfig, for commands that need no cluster.
        """
        from holdfast.api import kubeconfig

        if self.namespace_flag:
            return self.namespace_flag
        if not any(path.exists() for path in self.files):
            return "default"
        return kubeconfig.namespace(self.stored_config, self.context)


def options(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags for the namespace, cluster and identity to a command.

    Subcommands use `flags`, which also passes the values on as `target`. The root command has these
    flags too, so they may precede the subcommand, as in `holdfast -n kube-system get pods`.
    """
    namespace = click.option(
        "-n",
        "--namespace",
        "namespace_",
        help="Namespace for this request. Defaults to the namespace of the context.",
        shell_complete=completers.names_of("namespaces"),
    )
    return namespace(_cluster_options(function))


def _cluster_options(function: Callable[..., None]) -> Callable[..., None]:
    context = click.option(
        "--context",
        "context_",
        help="Name of the kubeconfig context to use.",
        shell_complete=completers.complete_contexts,
    )
    file = click.option("--kubeconfig", "kubeconfig_", help="Path to the kubeconfig file to use.")
    user = click.option("--as", "as_user_", help="Username to impersonate.")
    group = click.option(
        "--as-group", "as_group_", multiple=True, help="Group to impersonate. May be repeated."
    )
    uid = click.option("--as-uid", "as_uid_", help="UID to impersonate.")
    server = click.option(
        "--server", "server_", help="URL of the REST API, instead of the context's."
    )
    token = click.option(
        "--token", "token_", help="Bearer token to use. Other users of this machine can see it."
    )
    return context(file(server(token(user(group(uid(function)))))))


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add the connection flags to a command and pass them to it as one argument, `target`."""
    return options(_passing_target(function))


def cluster_flags(function: Callable[..., None]) -> Callable[..., None]:
    """Like `flags`, for a command that has a flag -n of its own."""
    return _cluster_options(_passing_target(function))


def _passing_target(function: Callable[..., None]) -> Callable[..., None]:
    @functools.wraps(function)
    def with_target(*arguments: Any, **given: Any) -> None:
        for name in _OPTIONS:
            given.pop(name, None)
        function(*arguments, target=target_of(click.get_current_context()), **given)

    return with_target


def connected(function: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Like `flags`, for a coroutine `function(client, target, ...)`, which `run` then runs.

    Only click's own decorators may stand below it. A command that has others there, or that checks
    its arguments before it connects, uses `flags` and `run` instead.
    """

    @flags
    @functools.wraps(function)
    def command(target: ClusterTarget, **given: Any) -> None:
        run(target, lambda client: function(client, target, **given))

    return command


def target_of(context: click.Context) -> ClusterTarget:
    """Return the cluster, namespace and identity that a possibly incomplete command line selects.

    The innermost command's flags win.
    """

    def flag_value(name: str) -> Any:
        current: click.Context | None = context
        while current is not None:
            value = current.params.get(name)
            if value or (value == "" and name in ("server_", "token_")):
                return value
            current = current.parent
        return None

    acting_as = [("user", flag_value("as_user_")), ("uid", flag_value("as_uid_"))]
    acting_as += [("group", group) for group in flag_value("as_group_") or ()]
    headers = tuple((f"impersonate-{name}", value) for name, value in acting_as if value)
    if any(not (value.isascii() and value.isprintable()) for _, value in headers):
        raise click.UsageError("--as takes names of printable ASCII characters only")
    return ClusterTarget(
        flag_value("kubeconfig_"),
        flag_value("context_"),
        flag_value("namespace_"),
        headers,
        flag_value("server_"),
        flag_value("token_"),
    )


def run(
    target: ClusterTarget, work: Callable[[Client], Awaitable[_Result]], manager: str = ""
) -> _Result:
    """Connect to the target, run `work` with the client, close the client and return the result.

    `manager` is the field manager of the writes, such as "kubectl-edit".
    """
    import asyncio

    async def with_client() -> _Result:
        async with connect(target, manager) as client:
            return await work(client)

    return asyncio.run(with_client())


@contextlib.asynccontextmanager
async def connect(target: ClusterTarget, manager: str = "") -> AsyncIterator[Client]:
    """Yield the client that `run` uses. Call this only for a second cluster."""
    from holdfast.api.client import Client
    from holdfast.system.process.concurrency import in_background

    endpoint = target.endpoint
    _warn_of_expiry(endpoint.certificate_pem or b"")
    async with Client.connect(endpoint, manager, _trace_metadata()) as client:
        client.warned = WarningPrinter().warn
        async with in_background(show_connecting(client)):
            if endpoint.impersonation:
                await review_self(client)  # Fails on servers that would ignore impersonation.
            yield client


def _trace_metadata() -> tuple[tuple[str, str], ...]:
    """Return the header that continues the trace in $TRACEPARENT, if that names one."""
    if not (text := os.environ.get("TRACEPARENT")):
        return ()
    from holdfast.api.values import traceparent

    parent = traceparent.parse(text)
    return (parent.header,) if parent else ()


@functools.cache  # A command may connect several times.
def _warn_of_expiry(certificate_pem: bytes) -> None:
    from holdfast.api.tls import expiry

    if (dates := expiry.validity(certificate_pem)) is None:
        return
    now, date = time.time(), time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(dates[1]))
    if now >= dates[1]:
        warn(
            f"your certificate expired on {date}: ask an administrator for a new one, "
            "or use the kubeconfig on a control node"
        )
    elif expiry.is_near(*dates, now):
        warn(f"your certificate expires on {date}: run `holdfast certificate renew`")


class WarningPrinter:
    """Prints server warnings to standard error, each only once."""

    def __init__(self) -> None:
        self._printed: set[str] = set()

    def warn(self, text: str) -> None:
        """Print a warning unless it was printed before."""
        if text not in self._printed:
            self._printed.add(text)
            warn(text)


def warn(text: str) -> None:
    """Print a warning on standard error, without control characters."""
    click.echo(f"Warning: {printable(text)}", err=True)


def announce(target: ClusterTarget, namespace: str, subject: str) -> None:
    """Say on standard error where a command is about to change an application."""
    config = target.stored_config
    context = target.context or config.current
    cluster = config.clusters.get(str(config.contexts.get(context, {}).get("cluster")), {})
    place = f"{target.server or cluster.get('server')} (context {context})"
    click.echo(printable(f"Target: {subject} in namespace {namespace} on {place}"), err=True)


async def call(
    client: Client, method: str, request: Message, reply_type: type[_Reply], command: str
) -> _Reply:
    """Call a unary method. `command` is named in the error if the control node lacks the method."""
    try:
        reply: _Reply = await client.unary(method, request, reply_type.FromString)
    except ApiError as error:
        if error.reason is Reason.METHOD_NOT_ALLOWED:
            subject = f"the control node at {client.address}"
            message = f"{subject} runs a release that does not support `{command}`"
            raise ApiError(error.reason, message) from None
        raise
    return reply


async def review_self(client: Client) -> Any:
    """Return a SelfSubjectReview with the identity that the server sees for this client."""
    from holdfast.api.authentication.v1 import authentication_pb2

    return await client.create(SELF_SUBJECT_REVIEWS, authentication_pb2.SelfSubjectReview())


async def show_connecting(client: Client) -> None:
    """Show a status line until the server first responds."""
    from holdfast.cli.progress import StatusLine

    async with StatusLine(f"waiting for the control node at {client.address}"):
        await client.heard()


def fetch_extensions() -> ApiExtensions:
    """Fetch the CRDs and APIServices of the current command's cluster.

    The result is empty if no kubeconfig exists.
    """
    from holdfast.api.objects.rules.apiservices import RESOURCE as API_SERVICES
    from holdfast.cli.input.discovery import ApiExtensions

    extensions = ApiExtensions()

    async def work(client: Client) -> None:
        for resource, objects in (
            (CRD_RESOURCE, extensions.definitions),
            (API_SERVICES, extensions.services),
        ):
            try:
                objects.extend((await client.list(resource)).objects)
            except ApiError as error:
                if error.reason not in (Reason.NOT_BUILT, Reason.NOT_FOUND, Reason.FORBIDDEN):
                    raise  # The three ignored reasons mean that the resource is absent or hidden.
                if resource == CRD_RESOURCE and error.reason is Reason.FORBIDDEN:
                    extensions.are_definitions_hidden = True

    context = click.get_current_context(silent=True)
    target = None if context is None else target_of(context)
    if target is not None and any(path.exists() for path in target.files):
        run(target, work)
    return extensions
