"""Collect the state of multi-cluster Services for `holdfast check`."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import multicluster
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.scope import CheckScope


async def collect_services(scope: CheckScope) -> facts.SharedServicesFact | None:
    """Collect the problems of ServiceExports and ServiceImports, if the cluster has any."""
    if scope.endpoint is None:
        return None
    problems = {}
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        for kind, resource in (
            ("serviceexport", multicluster.EXPORTS),
            ("serviceimport", multicluster.IMPORTS),
        ):
            try:
                listed = await client.list(resource, stale=True)
            except ApiError as error:
                if error.reason in (Reason.NOT_FOUND, Reason.FORBIDDEN):
                    return None
                raise
            for message in listed.objects:
                subject = f"{kind} {message.metadata.name} -n {message.metadata.namespace}"
                problems[subject] = multicluster.problems(content_of(message))
    return facts.SharedServicesFact(problems) if problems else None
