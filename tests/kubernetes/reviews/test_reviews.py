"""Test that admission webhooks and mutating admission policies behave as in Kubernetes.

`python -m tests.kubernetes.reviews` records the expected results from a real kube-apiserver.
`gateway` runs Holdfast's REST handler in this process. Requests are written as one line each, which
`exchanges.request` parses.
"""

from __future__ import annotations

import json
from pathlib import Path

from tests.kubernetes.rest import exchanges
from tests.kubernetes.rest.harness import answer_of, gateway
from tests.kubernetes.reviews import mutating_policies, scripted_webhooks
from tests.support.webhook_servers import serving


async def test_mutating_policies_match_kubernetes(tmp_path: Path) -> None:
    recorded = [json.loads(line) for line in mutating_policies.ANSWERS.read_text().splitlines()]
    mismatches = []
    async with gateway(tmp_path / "data") as (rest, _):
        for line in mutating_policies.policies():
            assert (await answer_of(rest, exchanges.request(line, {}))).status == 201, line
        for case, expected in zip(mutating_policies.cases(), recorded, strict=True):
            response = await answer_of(rest, exchanges.request(case.line, {}))
            summary = mutating_policies.summarize(case, response.status, response.body)
            if summary != expected:
                mismatches.append(
                    f"{case.name}:\n  {summary}\n  {expected}\n  {response.body[:300]!r}"
                )
    assert not mismatches, "\n".join(mismatches)


async def test_admission_reviews_match_kubernetes(tmp_path: Path) -> None:
    recorded = [json.loads(line) for line in scripted_webhooks.ANSWERS.read_text().splitlines()]
    variables: dict[str, str] = {}
    mismatches = {}
    handlers = {"/mutate": scripted_webhooks.mutate, "/validate": scripted_webhooks.validate}
    async with (
        serving(handlers) as webhooks,
        gateway(tmp_path / "data", calls_webhooks=True) as (rest, env),
    ):
        for kind, path in (("Mutating", "/mutate"), ("Validating", "/validate")):
            tree = scripted_webhooks.configuration(kind, webhooks.client(path))
            path = f"{scripted_webhooks.GROUP}/{kind.lower()}webhookconfigurations"
            line = f"POST {path} {json.dumps(tree)}"
            assert (await answer_of(rest, exchanges.request(line, variables))).status == 201
        for line, expected in zip(scripted_webhooks.lines(), recorded, strict=True):
            response = await answer_of(rest, exchanges.request(line, variables))
            # Store the resourceVersion, UID and continue token for later requests.
            exchanges.keep(response, variables)
            summary = scripted_webhooks.summarize(line, response.status, response.body, webhooks)
            if differences := scripted_webhooks.different(summary, expected):
                mismatches[line] = differences
        env.close()
    assert not mismatches, "\n".join(f"{line}: {summary}" for line, summary in mismatches.items())
