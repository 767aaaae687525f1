"""The subcommands of `holdfast create` that generate one object or token from flags."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.objects import skeletons
from holdfast.cli import creation, session
from holdfast.cli.input import data_sources, generators, pflag
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client

MANAGER = "kubectl-create"
DOCKER_HUB = "https://index.docker.io/v1/"

Verb = Callable[..., None]
"""The function of a click command."""


def _create(target: ClusterTarget, tree: skeletons.Tree, opts: dict[str, Any]) -> None:
    creation.create(target, [creation.from_tree(tree)], opts, MANAGER)


def _flags(function: Verb) -> Verb:
    """Add the argument NAME, the connection flags, -o and --dry-run to a command."""
    return click.argument("name")(session.flags(write_results.flags(function)))


@click.command("namespace")
@_flags
def namespace(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Create a Namespace called NAME."""
    _create(target, generators.namespace(name), opts)


@click.command("serviceaccount")
@_flags
def serviceaccount(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Create a ServiceAccount called NAME."""
    _create(target, generators.service_account(name), opts)


@click.command("configmap")
@_flags
@data_sources.flags
def configmap(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Create a ConfigMap called NAME from literal values, files or directories."""
    _create(target, generators.config_map(name, data_sources.read(opts)), opts)


@click.group("secret")
def secret() -> None:
    """Create a Secret."""


@secret.command("generic")
@_flags
@data_sources.flags
@click.option("--type", "type_", default="Opaque", help="The type of the Secret.")
def generic(target: ClusterTarget, name: str, type_: str, **opts: Any) -> None:
    """Create a Secret called NAME from literal values, files or directories."""
    _create(target, generators.secret(name, data_sources.read(opts), type_), opts)


@secret.command("tls")
@_flags
@click.option(
    "--cert",
    type=click.Path(path_type=Path),
    required=True,
    help="Path to the PEM-encoded certificate.",
)
@click.option(
    "--key",
    type=click.Path(path_type=Path),
    required=True,
    help="Path to the PEM-encoded private key.",
)
def tls(target: ClusterTarget, name: str, cert: Path, key: Path, **opts: Any) -> None:
    """Create a TLS Secret called NAME from a certificate and its key."""
    data = {"tls.crt": data_sources.read_file(cert), "tls.key": data_sources.read_file(key)}
    _create(target, generators.secret(name, data, "kubernetes.io/tls"), opts)


@secret.command("docker-registry")
@_flags
@click.option(
    "--docker-server", default=DOCKER_HUB, show_default=True, help="Address of the registry."
)
@click.option("--docker-username", default="", help="Username for the registry.")
@click.option(
    "--docker-password",
    help="Password for the registry. If omitted, you are prompted, which keeps it out of the"
    " process list.",
)
@click.option("--docker-email", default="", help="Email address for the registry.")
@click.option(
    "--from-file",
    "file",
    type=click.Path(path_type=Path),
    help="Path to a Docker config.json to use instead.",
)
def docker_registry(
    target: ClusterTarget, name: str, file: Path | None, docker_password: str | None, **opts: Any
) -> None:
    """Create a Secret called NAME for pulling images from a private registry."""
    user = opts["docker_username"]
    if bool(file) == bool(user):
        raise click.UsageError("give --docker-username or --from-file (exactly one)")
    if file:
        path = Path(str(file).removeprefix(f"{generators.DOCKER_KEY}="))
        data = {generators.DOCKER_KEY: data_sources.read_file(path)}
    else:
        password = docker_password or click.prompt("Password", hide_input=True, err=True)
        data = generators.docker_config(opts["docker_server"], user, password, opts["docker_email"])
    _create(target, generators.secret(name, data, "kubernetes.io/dockerconfigjson"), opts)


@click.command("deployment", cls=pflag.CommandWithProgram)
@_flags
@click.argument("arguments", metavar="[-- COMMAND [ARG...]]", nargs=-1)
@click.option(
    "--image",
    "images",
    multiple=True,
    required=True,
    help="Image to run. May be repeated, with one container per image.",
)
@click.option(
    "-r",
    "--replicas",
    type=click.IntRange(min=0),
    default=1,
    help="Number of replicas. Defaults to 1.",
)
@click.option(
    "--port", type=click.IntRange(1, 65535), help="The port that the container listens on."
)
def deployment(
    target: ClusterTarget,
    name: str,
    arguments: tuple[str, ...],
    images: tuple[str, ...],
    **opts: Any,
) -> None:
    """Create a Deployment, as in `create deployment NAME --image=IMAGE [-- COMMAND]`."""
    if len(images) > 1 and arguments:
        raise click.UsageError("several --image and a command cannot be used together")
    tree = skeletons.deployment(name, images, opts["replicas"], opts["port"], list(arguments))
    _create(target, tree, opts)


@click.command("job", cls=pflag.CommandWithProgram)
@_flags
@click.argument("arguments", metavar="[-- COMMAND [ARG...]]", nargs=-1)
@click.option("--image", help="Image to run.")
@click.option("--from", "source", metavar="cronjob/NAME", help="The CronJob to run once, now.")
def job(
    target: ClusterTarget,
    name: str,
    arguments: tuple[str, ...],
    image: str | None,
    source: str | None = None,
    **opts: Any,
) -> None:
    """Create a Job, as in `create job NAME --image=IMAGE [-- COMMAND]`, or from a CronJob."""
    if image is not None and source is None:
        _create(target, generators.job(name, image, list(arguments)), opts)
    elif source is None or image is not None or arguments:
        raise click.UsageError("give either --image, with or without a command, or --from")
    else:
        _create(target, _job_from(target, name, source), opts)


def _job_from(target: ClusterTarget, name: str, source: str) -> skeletons.Tree:
    from holdfast.api import kinds
    from holdfast.api.objects import cron_jobs

    kind, (word, _, source_name) = kinds.by_resource("cronjobs.batch"), source.partition("/")
    if word.lower().removesuffix(".batch") not in ("cj", "cronjob", "cronjobs") or not source_name:
        raise click.UsageError("--from must name a CronJob, as in --from=cronjob/nightly")
    cron_job = session.run(
        target, lambda client: client.get(kind.resource, source_name, target.namespace)
    )
    return cron_jobs.manual_job(cron_job, {"name": name})


@click.command("cronjob", cls=pflag.CommandWithProgram)
@_flags
@click.argument("arguments", metavar="[-- COMMAND [ARG...]]", nargs=-1)
@click.option("--image", required=True, help="Image to run.")
@click.option("--schedule", required=True, help='Schedule in cron format, such as "*/5 * * * *".')
def cronjob(
    target: ClusterTarget,
    name: str,
    arguments: tuple[str, ...],
    image: str,
    schedule: str,
    **opts: Any,
) -> None:
    """Create a CronJob, as in `create cronjob NAME --image=IMAGE --schedule=CRON [-- COMMAND]`."""
    _create(target, generators.cron_job(name, schedule, image, list(arguments)), opts)


@click.command("poddisruptionbudget")
@_flags
@click.option(
    "--selector",
    required=True,
    help="Label selector for the pods that the budget covers, such as app=web.",
)
@click.option(
    "--min-available",
    default="",
    help="Minimum number or percentage of available pods, such as 2 or 50%.",
)
@click.option(
    "--max-unavailable", default="", help="Maximum number or percentage of unavailable pods."
)
def budget(
    target: ClusterTarget,
    name: str,
    selector: str,
    min_available: str,
    max_unavailable: str,
    **opts: Any,
) -> None:
    """Create a PodDisruptionBudget called NAME."""
    from holdfast.api import selectors

    bounds = {"minAvailable": min_available, "maxUnavailable": max_unavailable}
    bounds = {field: text for field, text in bounds.items() if text}
    if len(bounds) != 1:
        raise click.UsageError("one of --min-available and --max-unavailable must be given")
    _create(
        target,
        generators.pod_disruption_budget(name, selectors.parse_labels(selector), bounds),
        opts,
    )


@click.command("resourcequota")
@_flags
@click.option(
    "--hard", default="", help="Comma-separated hard limits, such as cpu=4,memory=8Gi,pods=20."
)
@click.option(
    "--scopes", default="", help="Comma-separated quota scopes, such as NotTerminating,BestEffort."
)
def quota(target: ClusterTarget, name: str, hard: str, scopes: str, **opts: Any) -> None:
    """Create a ResourceQuota called NAME."""
    hard_limits = generators.parse_pairs(hard.split(","), "--hard") if hard else {}
    scope_names = scopes.split(",") if scopes else []
    if "" in scope_names:
        raise click.UsageError(f'--scopes: "{scopes}" has an empty scope')
    _create(target, generators.quota(name, hard_limits, scope_names), opts)


@click.group("service")
def service() -> None:
    """Create a Service that selects app=NAME."""


tcp_flag = click.option(
    "--tcp", multiple=True, help="Port of the Service, as PORT or PORT:TARGETPORT. May be repeated."
)


@service.command("clusterip")
@_flags
@tcp_flag
@click.option(
    "--clusterip",
    "address",
    default="",
    help="Cluster IP of the Service. Use None for a headless Service.",
)
def clusterip(target: ClusterTarget, tcp: tuple[str, ...], address: str, **opts: Any) -> None:
    """Create a ClusterIP Service called NAME, which has an address inside the cluster."""
    if not tcp and address != "None":
        raise click.UsageError("give --tcp=PORT, or --clusterip=None for a Service without ports")
    _create_service(target, tcp, "ClusterIP", {"clusterIP": address} if address else {}, opts)


@service.command("nodeport")
@_flags
@tcp_flag
@click.option(
    "--node-port", type=click.IntRange(1, 65535), help="Node port for the first --tcp port."
)
def nodeport(
    target: ClusterTarget, tcp: tuple[str, ...], node_port: int | None, **opts: Any
) -> None:
    """Create a NodePort Service called NAME, which also has a port on every node."""
    _require_ports(tcp)
    _create_service(target, tcp, "NodePort", {}, opts, node_port)


@service.command("loadbalancer")
@_flags
@tcp_flag
def loadbalancer(target: ClusterTarget, tcp: tuple[str, ...], **opts: Any) -> None:
    """Create a LoadBalancer Service called NAME, which also has an external address."""
    _require_ports(tcp)
    _create_service(target, tcp, "LoadBalancer", {}, opts)


@service.command("externalname")
@_flags
@tcp_flag
@click.option(
    "--external-name", required=True, help="External DNS name that the Service points to."
)
def externalname(
    target: ClusterTarget, tcp: tuple[str, ...], external_name: str, **opts: Any
) -> None:
    """Create an ExternalName Service called NAME, which is a DNS alias for an external host."""
    _create_service(target, tcp, "ExternalName", {"externalName": external_name}, opts)


def _require_ports(tcp: tuple[str, ...]) -> None:
    if not tcp:
        raise click.UsageError("give --tcp=PORT or --tcp=PORT:TARGETPORT")


def _create_service(
    target: ClusterTarget,
    tcp: tuple[str, ...],
    type_: str,
    fields: dict[str, Any],
    opts: dict[str, Any],
    node_port: int | None = None,
) -> None:
    name = opts.pop("name")
    ports = [generators.service_port(text) for text in tcp]
    if node_port:
        ports[0]["nodePort"] = node_port
    tree = skeletons.service(name, {"app": name}, ports, type_)
    tree["metadata"]["labels"] = {"app": name}
    tree["spec"].update(fields)
    _create(target, tree, opts)


@click.command("token")
@click.argument("name", metavar="SERVICE_ACCOUNT")
@session.flags
@click.option(
    "--audience",
    multiple=True,
    help="Audience of the token. May be repeated. Defaults to the cluster's API.",
)
@duration_option("--duration", default="1h", help="Requested lifetime of the token, at least 10m.")
@click.option(
    "--bound-object-kind",
    type=click.Choice(["Pod", "Secret", "Node"]),
    help="Kind of an object to bind the token to. The token expires with that object.",
)
@click.option("--bound-object-name", default="", help="Name of the object to bind the token to.")
@click.option(
    "--bound-object-uid",
    default="",
    help="UID of the object to bind the token to. Defaults to its current UID.",
)
def token(
    target: ClusterTarget,
    name: str,
    audience: tuple[str, ...],
    duration: float,
    bound_object_kind: str | None,
    bound_object_name: str,
    bound_object_uid: str,
) -> None:
    """Request a token for the ServiceAccount named SERVICE_ACCOUNT, and print it."""
    from holdfast.api.authentication.v1 import authentication_pb2

    if bool(bound_object_kind) != bool(bound_object_name) or (
        bound_object_uid and not bound_object_kind
    ):
        raise click.UsageError("--bound-object-kind and --bound-object-name must be used together")
    spec = authentication_pb2.TokenRequestSpec(audiences=audience, expirationSeconds=int(duration))
    if bound_object_kind:
        spec.boundObjectRef.kind, spec.boundObjectRef.apiVersion = bound_object_kind, "v1"
        spec.boundObjectRef.name, spec.boundObjectRef.uID = bound_object_name, bound_object_uid

    async def work(client: Client) -> None:
        click.echo((await client.account_token(name, target.namespace, spec)).token)

    session.run(target, work)


COMMANDS = (
    namespace,
    serviceaccount,
    configmap,
    secret,
    cronjob,
    deployment,
    job,
    budget,
    quota,
    service,
    token,
)
