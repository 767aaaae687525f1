"""Tests for validating and mutating admission webhooks, against a real HTTPS server.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

import asyncio
import warnings
from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_controller, for_member
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from holdfast.control.registry.admission import bypass
from holdfast.control.registry.preparation import key_of
from holdfast.control.verbs.streams import PodStreams
from tests.control.registry.webhook_configurations import JANE, MAPS, attempt, configure, ok, put
from tests.support.registry import ADMIN, NoNodes, RegistryLab, config_map, deployment, node, pod
from tests.support.webhook_pods import expose_as_service
from tests.support.webhook_servers import never, patched, serving


async def test_rejection_carries_the_message_of_the_webhook(env: RegistryLab) -> None:
    def validate(request: Any) -> Any:
        if request["object"]["data"]["key"] == "good":
            return {"allowed": True, "warnings": ["only just"]}
        return {"allowed": False, "status": {"message": "no", "code": 403, "reason": "Forbidden"}}

    async with serving({"/judge": validate}) as server:
        await configure(env, server, "Validating", "/judge")
        error = await attempt(env, config_map("a", key="bad"))
        assert error.reason is Reason.FORBIDDEN
        assert error.message == 'admission webhook "judge.example.com" denied the request: no'
        assert env.get("configmaps", "a") is None
        result = await attempt(env, config_map("a", key="good"))
        assert isinstance(result, WriteResult)
        assert result.warnings == ("only just",)
        assert len(server.connections) == 1  # Both calls used the same connection.


async def test_content_of_the_admission_request(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server:
        await configure(env, server, "Validating", "/see")
        await attempt(env, config_map("a"))
        settings = env.copy("configmaps", "a")
        settings.data["more"] = "1"
        await env.update("configmaps", settings)
        await env.delete("configmaps", "a")
        created, changed, deleted = server.requests
        version = {"group": "", "version": "v1"}
        assert created["kind"] == created["requestKind"] == {**version, "kind": "ConfigMap"}
        assert (
            created["resource"]
            == created["requestResource"]
            == {**version, "resource": "configmaps"}
        )
        assert (created["name"], created["namespace"], created["operation"]) == (
            "a",
            "default",
            "CREATE",
        )
        assert created["userInfo"] == {"username": "jane", "groups": ["team-a"]}
        assert created["oldObject"] is None
        assert created["object"]["metadata"]["uid"]
        assert (created["dryRun"], created["options"]["kind"]) == (False, "CreateOptions")
        assert changed["oldObject"]["data"] == {"key": "value"}
        assert changed["object"]["data"] == {"key": "value", "more": "1"}
        assert (deleted["operation"], deleted["object"]) == ("DELETE", None)
        assert deleted["oldObject"]["metadata"]["name"] == "a"


async def test_objects_are_mutated_before_they_are_validated(env: RegistryLab) -> None:
    """Mutating webhooks run in the order of their configurations' names, before validating ones."""

    def image(request: Any) -> Any:
        assert "image" not in request["object"]["spec"]["containers"][0]
        assert "uid" not in request["object"]["metadata"]
        assert request["object"]["spec"]["restartPolicy"] == "Always"
        return patched({"op": "add", "path": "/spec/containers/0/image", "value": "busybox:1"})

    def sidecar(request: Any) -> Any:
        assert request["object"]["spec"]["containers"][0]["image"] == "busybox:1"
        container = {"name": "proxy", "image": "proxy:1"}
        return patched({"op": "add", "path": "/spec/containers/-", "value": container})

    pods = {**MAPS, "resources": ["pods"], "operations": ["CREATE"]}
    async with serving({"/image": image, "/sidecar": sidecar, "/see": ok}) as server:
        await configure(env, server, "Mutating", "/sidecar", name="b", rules=[pods])
        await configure(env, server, "Mutating", "/image", name="a", rules=[pods])
        await configure(env, server, "Validating", "/see", rules=[pods])
        bare = pod("web")
        bare.spec.containers[0].ClearField("image")
        result = await attempt(env, bare)
        assert isinstance(result, WriteResult), result
        containers = env.get("pods", "web").spec.containers
        assert [(entry.name, entry.image) for entry in containers] == [
            ("main", "busybox:1"),
            ("proxy", "proxy:1"),
        ]
        assert containers[1].imagePullPolicy == "IfNotPresent"
        assert [entry["path"] for entry in server.requests] == ["/image", "/sidecar", "/see"]
        assert server.requests[2]["object"]["metadata"]["uid"]


async def test_reinvoked_webhook_sees_later_mutations(env: RegistryLab) -> None:
    answers = {"/first": put("first", "1"), "/second": put("second", "2"), "/third": ok}
    async with serving(answers) as server:
        reinvoke = {"reinvocationPolicy": "IfNeeded"}
        await configure(env, server, "Mutating", "/first", "/second", "/third", **reinvoke)
        assert isinstance(await attempt(env, config_map("a")), WriteResult)
        # Only the first is reinvoked, because no other webhook changed the object after the second.
        paths = [review["path"] for review in server.requests]
        assert paths == ["/first", "/second", "/third", "/first"]
        assert server.requests[3]["object"]["data"] == {"key": "value", "first": "1", "second": "2"}


async def test_updates_and_applies_are_mutated_too(env: RegistryLab) -> None:
    async with serving({"/mark": put("mark", "1")}) as server:
        await env.create("configmaps", config_map("a"))
        await configure(env, server, "Mutating", "/mark")
        settings = env.copy("configmaps", "a")
        settings.data["more"] = "1"
        await env.update("configmaps", settings)
        assert dict(env.get("configmaps", "a").data) == {"key": "value", "more": "1", "mark": "1"}
        from holdfast.control.registry import ApplyConfiguration

        apply_config = {"metadata": {"name": "b", "namespace": "default"}, "data": {"k": "v"}}
        apply_intent = Intent(
            IntentVerb.APPLY,
            "configmaps",
            "default",
            "b",
            applied=ApplyConfiguration(apply_config, force=False),
        )
        for _ in range(2):
            await env.one(apply_intent)
        stored = env.get("configmaps", "b")
        assert dict(stored.data) == {"k": "v", "mark": "1"}
        assert b"mark" not in stored.metadata.managedFields[0].fieldsV1.Raw


async def test_webhook_is_called_again_after_a_concurrent_change(env: RegistryLab) -> None:
    async def slow(request: Any) -> Any:
        if request["userInfo"]["username"] == "jane" and len(server.requests) == 1:
            other = env.copy("configmaps", "a")
            other.data["other"] = "1"
            await env.update("configmaps", other)
        return patched({"op": "add", "path": "/data/mark", "value": "1"})

    async with serving({"/slow": slow}) as server:
        await env.create("configmaps", config_map("a"))
        await configure(env, server, "Mutating", "/slow")
        settings = env.copy("configmaps", "a")
        settings.metadata.ClearField("resourceVersion")
        settings.data["mine"] = "1"
        intent = Intent(IntentVerb.UPDATE, "configmaps", "default", "a", settings)
        (result,) = await env.registry.commit([intent], JANE)
        assert isinstance(result, WriteResult)
        assert [review["userInfo"]["username"] for review in server.requests] == [
            "jane",
            "admin",
            "jane",
        ]
        assert server.requests[2]["oldObject"]["data"]["other"] == "1"


async def test_selectors_and_conditions_narrow_a_webhook(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server:
        condition = {"name": "big", "expression": "object.data.size() > 1"}
        await configure(
            env, server, "Validating", "/see",
            objectSelector={"matchLabels": {"watched": "yes"}}, matchConditions=[condition],
        )  # fmt: skip
        small, big = config_map("a"), config_map("b", one="1", two="2")
        for settings in (small, big, config_map("c", one="1", two="2")):
            if settings.metadata.name != "c":
                settings.metadata.labels["watched"] = "yes"
            assert isinstance(await attempt(env, settings), WriteResult)
        assert [review["name"] for review in server.requests] == ["b"]


async def test_dry_run_is_passed_to_the_webhook(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server:
        await configure(env, server, "Validating", "/see")
        assert isinstance(await attempt(env, config_map("a"), dry_run=True), WriteResult)
        assert server.requests[0]["dryRun"] is True
        assert env.get("configmaps", "a") is None


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        ({"uid": "other"}, 'received invalid webhook response: expected response.uid="'),
        (patched({"op": "add", "path": "/x", "value": 1}), "may not return response.patch"),
        ({"allowed": "yes"}, "response.allowed is of the wrong type"),
    ],
)
async def test_invalid_responses_are_internal_errors(
    env: RegistryLab, answer: Any, why: str
) -> None:
    async with serving({"/odd": lambda _: answer}) as server:
        await configure(env, server, "Validating", "/odd")
        error = await attempt(env, config_map("a"))
        assert error.reason is Reason.INTERNAL
        prefix = 'Internal error occurred: failed calling webhook "odd.example.com": '
        assert error.message.startswith(prefix + "received invalid webhook response: ")
        assert why in error.message


async def test_unreachable_webhook_follows_the_failure_policy(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server:
        pass  # Stop the server at once, so that its port refuses connections.
    await configure(env, server, "Validating", "/see")
    error = await attempt(env, config_map("a"))
    assert error.message == (
        'Internal error occurred: failed calling webhook "see.example.com": '
        "failed to call webhook: "
        f'Post "https://localhost:{server.port}/see?timeout=10s": connect: connection refused'
    )
    await env.delete("validatingwebhookconfigurations.admissionregistration.k8s.io", "hooks", "")
    async with serving({"/see": ok}) as other:
        other.ca_pem = server.ca_pem
        await configure(env, other, "Validating", "/see", name="strange")
        error = await attempt(env, config_map("a"))
    assert "certificate" in error.message
    await env.delete("validatingwebhookconfigurations.admissionregistration.k8s.io", "strange", "")
    await configure(env, server, "Validating", "/see", failurePolicy="Ignore")
    assert isinstance(await attempt(env, config_map("a")), WriteResult)


async def test_untrusted_certificate_is_rejected(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server, serving({"/see": ok}) as other:
        server.ca_pem = other.ca_pem
        await configure(env, server, "Validating", "/see")
        error = await attempt(env, config_map("a"))
        assert "tls: failed to verify certificate: " in error.message
        assert not server.requests


async def test_hanging_webhook_blocks_no_other_writes(env: RegistryLab) -> None:
    async with serving({"/hangs": never}) as server:
        await configure(env, server, "Validating", "/hangs", timeoutSeconds=1)
        waiting = asyncio.create_task(attempt(env, config_map("a")))
        await server.called.wait()
        assert isinstance(await attempt(env, pod("web")), WriteResult)
        assert not waiting.done()
        assert (await waiting).message.endswith("context deadline exceeded")


async def test_dead_webhook_does_not_block_cluster_recovery(
    env: RegistryLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Node writes, bindings and pod deletions proceed. A controller's pod creation does not."""
    monkeypatch.setattr(bypass, "TIMEOUT_S", 0.6)
    match_all = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"]}
    await env.create("pods", pod("web"))
    await env.create("pods", pod("old"))
    async with serving({"/hangs": never}) as server:
        rules = [{**match_all, "resources": ["*/*"]}]
        await configure(env, server, "Validating", "/hangs", rules=rules, timeoutSeconds=1)
        scheduler = for_controller("scheduler")
        writes = [
            Intent(IntentVerb.CREATE, "nodes", "", "n1", node("n1")),
            Intent(IntentVerb.UPDATE, "pods", "default", "web", pod("web", node="n1"), "binding"),
            Intent(IntentVerb.DELETE, "pods", "default", "old"),
        ]
        for write in writes:
            (result,) = await env.registry.commit([write], scheduler)
            assert isinstance(result, WriteResult), result
        assert len(server.requests) == 1  # The later writes skipped the webhook.
        error = await attempt(env, pod("new"), for_controller("replicaset"))
        assert error.message.endswith("it recently failed to respond")
        assert isinstance(await attempt(env, config_map("a"), ADMIN), ApiError)


async def test_writes_of_a_batch_call_the_webhook_concurrently(env: RegistryLab) -> None:
    all_arrived = asyncio.Event()

    async def wait_for_all(_request: Any) -> Any:
        if len(server.requests) == 3:
            all_arrived.set()
        await all_arrived.wait()
        return {"allowed": True}

    async with serving({"/meet": wait_for_all}) as server:
        await configure(env, server, "Validating", "/meet", timeoutSeconds=5)
        intents = [
            Intent(IntentVerb.CREATE, "configmaps", "", "", config_map(name))
            for name in ("a", "b", "c")
        ]
        results = await env.registry.commit(intents, JANE)
        assert all(isinstance(result, WriteResult) for result in results)


async def test_webhook_configurations_are_exempt_from_webhooks(env: RegistryLab) -> None:
    match_all = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"]}
    async with serving({"/no": lambda _: {"allowed": False}}) as server:
        rules = [{**match_all, "resources": ["*"]}]
        await configure(env, server, "Validating", "/no", rules=rules)
        error = await attempt(env, deployment())
        assert error.message.endswith("denied the request without explanation")
        hooks = "validatingwebhookconfigurations.admissionregistration.k8s.io"
        await env.delete(hooks, "hooks", "")
        assert isinstance(await attempt(env, deployment()), WriteResult)


async def test_connect_requests_to_pods_are_reviewed(env: RegistryLab) -> None:
    def validate(request: Any) -> Any:
        return {"allowed": request["object"]["command"] != ["sh"]}

    await env.create("nodes", node("n1"))
    await env.create("pods", pod("web", node="n1"))
    async with serving({"/judge": validate}) as server:
        rules = [{**MAPS, "operations": ["CONNECT"], "resources": ["pods/exec"]}]
        await configure(env, server, "Validating", "/judge", rules=rules)
        nodes: Any = NoNodes()
        streams = PodStreams(env.cache, nodes, admission=env.registry.admission)
        for command, message in (("sh", "denied the request"), ("ls", "is not connected")):
            request = wire.ExecRequest(namespace="default", pod="web", command=[command])
            with pytest.raises(ApiError, match=message):
                await streams.open(request, ADMIN)
        assert server.requests[0]["kind"]["kind"] == "PodExecOptions"
        assert server.requests[0]["options"] is None


async def test_follower_may_port_forward_without_admission_but_may_not_exec(
    env: RegistryLab,
) -> None:
    await expose_as_service(env, 443)
    async with serving({"/judge": lambda _: {"allowed": False}}) as server:
        rules = [{**MAPS, "operations": ["CONNECT"], "resources": ["pods/portforward"]}]
        await configure(env, server, "Validating", "/judge", rules=rules)
        nodes: Any = NoNodes()
        streams = PodStreams(env.cache, nodes, admission=env.registry.admission)
        port_forward = wire.PortForwardRequest(namespace="default", pod="hook-1", port=443)
        shell = wire.ExecRequest(namespace="default", pod="hook-1", command=["sh"])
        for request, caller, message in (
            (port_forward, ADMIN, "denied the request"),
            (port_forward, for_member(2), "is not connected"),
            (shell, for_member(2), "is forbidden"),
        ):
            with pytest.raises(ApiError, match=message):
                await streams.open(request, caller)


async def test_a_batch_that_is_cancelled_leaves_nothing_unawaited(env: RegistryLab) -> None:
    async with serving({"/see": ok}) as server:
        await configure(env, server, "Mutating", "/see")
        intent = Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("a"))
        large_batch = dict.fromkeys(
            range(50_000), (intent, key_of(intent))
        )  # more than one time slice
        context = env.registry._new_context(b"", "jane", JANE)
        with warnings.catch_warnings(record=True) as recorded:
            warnings.simplefilter("always", RuntimeWarning)
            mutating = env.registry.admission.mutate(large_batch, context, dry_run=False)
            mutating.send(None)
            mutating.close()
        assert not recorded
