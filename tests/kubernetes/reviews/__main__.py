"""Record how a real kube-apiserver calls admission webhooks and applies mutating policies.

    python -m tests.kubernetes.reviews

For requests.txt, this records the AdmissionReviews that the test webhooks receive and the server's
responses. For mutations.yaml, it records the mutated objects.
"""

from __future__ import annotations

import asyncio
import json
import time

from tests.kubernetes.rest import __main__ as server
from tests.kubernetes.rest import exchanges
from tests.kubernetes.reviews import mutating_policies, scripted_webhooks
from tests.support.webhook_servers import serving

POLICY_SYNC_S = 5.0
"""How long to wait for kube-apiserver to load new policies."""


async def record_reviews(port: int) -> list[str]:
    """Send every request, and return a line of JSON for each response and its reviews."""
    variables: dict[str, str] = {}
    records = []

    async def send(line: str) -> exchanges.HttpResponse:
        return await asyncio.to_thread(server.ask, port, exchanges.request(line, variables))

    handlers = {"/mutate": scripted_webhooks.mutate, "/validate": scripted_webhooks.validate}
    async with serving(handlers) as webhooks:
        for kind, path in (("Mutating", "/mutate"), ("Validating", "/validate")):
            tree = scripted_webhooks.configuration(kind, webhooks.client(path))
            resource = f"{scripted_webhooks.GROUP}/{kind.lower()}webhookconfigurations"
            assert (await send(f"POST {resource} {json.dumps(tree)}")).status == 201
        while not webhooks.requests:  # the server loads the configurations asynchronously
            await send("POST configmaps?dryRun=All {metadata: {name: there}}")
        await asyncio.sleep(1)
        await send("POST configmaps?dryRun=All {metadata: {name: there}}")
        webhooks.requests.clear()
        for line in scripted_webhooks.lines():
            response = await send(line)
            exchanges.keep(response, variables)  # later requests may use its UID, for example
            summary = scripted_webhooks.summarize(line, response.status, response.body, webhooks)
            records.append(json.dumps(summary, separators=(",", ":")))
    return records


def record_mutations(port: int) -> list[str]:
    """Create the policies and objects, and return a line of JSON for each result."""
    for line in mutating_policies.policies():
        response = server.ask(port, exchanges.request(line, {}))
        assert response.status == 201, (line, response.body)
    time.sleep(POLICY_SYNC_S)
    records = []
    for case in mutating_policies.cases():
        response = server.ask(port, exchanges.request(case.line, {}))
        summary = mutating_policies.summarize(case, response.status, response.body)
        records.append(json.dumps(summary, separators=(",", ":"), sort_keys=True))
    return records


def main() -> None:
    with server.running() as port:
        mutating_policies.ANSWERS.write_text("\n".join(record_mutations(port)) + "\n")
        scripted_webhooks.ANSWERS.write_text("\n".join(asyncio.run(record_reviews(port))) + "\n")


if __name__ == "__main__":
    main()
