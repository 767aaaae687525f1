"""`holdfast autoscale`: create a HorizontalPodAutoscaler for a workload."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.rules.hpa import REQUEST_RATE_METRIC
from holdfast.api.values import quantity
from holdfast.cli import creation, session, shared_flags
from holdfast.cli.input import targets
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

UNITS = {"cpu": "m", "memory": "Mi"}
"""The unit of a bare number, by resource."""


@click.command("autoscale")
@shared_flags.objects(metavar="[TYPE NAME... | TYPE/NAME...]")
@targets.flags
@session.flags
@click.option(
    "--min",
    "min_replicas",
    type=click.IntRange(min=0),
    help="Minimum number of replicas. Defaults to 1. It can be 0 with --requests-per-second.",
)
@click.option(
    "--max",
    "max_replicas",
    type=click.IntRange(min=1),
    required=True,
    help="Maximum number of replicas.",
)
@click.option(
    "--cpu",
    default="",
    help="Target average CPU usage per pod, as a percentage of its request (70%) or a quantity"
    " (500m). Defaults to 80%.",
)
@click.option(
    "--cpu-percent",
    type=click.IntRange(min=1),
    help="Target average CPU usage per pod, as a percentage of its request.",
)
@click.option(
    "--memory",
    default="",
    help="Target average memory usage per pod, as a percentage of its request (70%) or a"
    " quantity (200Mi).",
)
@click.option(
    "--requests-per-second",
    "request_rate",
    default="",
    metavar="NUMBER",
    help="Target rate of requests per pod, as the built-in gateway measures it.",
)
@click.option(
    "--name", default="", help="Name of the autoscaler. Defaults to the name of the workload."
)
@write_results.flags
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Create an autoscaler for a workload, as in `autoscale deployment/web --max=10 --cpu=70%`."""
    if opts["cpu"] and opts["cpu_percent"]:
        raise click.UsageError("--cpu and --cpu-percent cannot be used together")
    if (opts["min_replicas"] or 0) > opts["max_replicas"]:
        raise click.UsageError("--max must not be less than --min")
    request_rate = opts["request_rate"]
    if request_rate and not _is_positive(request_rate):
        raise click.UsageError(f'--requests-per-second: "{request_rate}" is not a positive number')
    cpu_target = f"{opts['cpu_percent']}%" if opts["cpu_percent"] else opts["cpu"]
    metrics = [_metric("cpu", cpu_target), _metric("memory", opts["memory"])]
    bounds = {"maxReplicas": opts["max_replicas"]}
    if opts["min_replicas"] is not None:
        bounds["minReplicas"] = opts["min_replicas"]
    spec = {**bounds, "metrics": [metric for metric in metrics if metric]}
    resource_args = targets.resolve(target, words, opts)
    for resource_arg in resource_args:
        if "scale" not in resource_arg.kind.subresources:
            raise ApiError(Reason.BAD_REQUEST, f"{resource_arg.kind.plural} cannot be scaled")
        if not resource_arg.names:
            raise click.UsageError(f"name the {resource_arg.kind.singular} to scale")

    async def work(client: Client) -> None:
        autoscalers = []
        for resource_arg in resource_args:
            namespace = resource_arg.namespace or target.namespace
            for name in resource_arg.names:
                await client.get(resource_arg.kind.resource, name, namespace)
                tree = _autoscaler(
                    resource_arg.kind, name, opts["name"] or name, spec, request_rate
                )
                tree["metadata"]["namespace"] = namespace
                autoscalers.append(creation.from_tree(tree))
        await creation.create_and_print(client, target.namespace, autoscalers, opts, "autoscaled")

    session.run(target, work, "kubectl-autoscale")


def _autoscaler(
    kind: Kind, name: str, autoscaler_name: str, spec: dict[str, Any], request_rate: str
) -> dict[str, Any]:
    reference = {"apiVersion": kind.api_version, "kind": kind.kind, "name": name}
    if request_rate:
        # An Object metric, because a Pods metric does not allow `minReplicas: 0`.
        source = {
            "describedObject": reference,
            "metric": {"name": REQUEST_RATE_METRIC},
            "target": {"type": "AverageValue", "averageValue": request_rate},
        }
        spec = {**spec, "metrics": [*spec["metrics"], {"type": "Object", "object": source}]}
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": autoscaler_name},
        "spec": {"scaleTargetRef": reference, **spec},
    }


def _metric(resource: str, text: str) -> dict[str, Any] | None:
    """Return the metric for --cpu or --memory, or None if it is unset. Raises click.UsageError."""
    if not text:
        return None
    is_percentage, amount = text.endswith("%"), text.removesuffix("%")
    if not is_percentage and amount.replace(".", "", 1).isdecimal():
        amount += UNITS[resource]
    if not _is_positive(amount) or (is_percentage and not amount.isdecimal()):
        raise click.UsageError(f'--{resource}: "{text}" is neither a percentage nor a quantity')
    target: dict[str, Any] = {"type": "AverageValue", "averageValue": amount}
    if is_percentage:
        target = {"type": "Utilization", "averageUtilization": int(amount)}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


def _is_positive(amount: str) -> bool:
    try:
        return quantity.parse(amount) > 0
    except quantity.QuantityError:
        return False
