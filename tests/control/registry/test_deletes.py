"""Tests for deletion (grace periods, finalizers, propagation, namespaces) and for pod binding.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry. `env.one(intent)` commits it, and raises the error if
it is rejected.
"""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_controller, for_node
from holdfast.control.registry import Intent, IntentVerb, Propagation
from tests.support.registry import START, RegistryLab, config_map, deployment, namespace, node, pod


async def bound_pod(cluster: RegistryLab, grace_s: int = 30) -> None:
    sent = pod("p", node="n1")
    sent.spec.terminationGracePeriodSeconds = grace_s
    await cluster.create("pods", sent)


async def test_a_bound_pod_waits_for_its_node(env: RegistryLab) -> None:
    await bound_pod(env, grace_s=20)
    marked = await env.delete("pods", "p")
    meta = marked.message.metadata
    assert meta.deletionTimestamp.seconds == int(START) + 20
    assert meta.deletionGracePeriodSeconds == 20
    before = env.engine.revision
    await env.delete("pods", "p")
    assert env.engine.revision == before, "deleting it again changes nothing"
    await env.delete("pods", "p", grace_period_s=0)
    assert env.get("pods", "p") is None


async def test_grace_period_can_be_shortened_but_not_lengthened(env: RegistryLab) -> None:
    await bound_pod(env, grace_s=20)
    await env.delete("pods", "p")
    await env.delete("pods", "p", grace_period_s=100)
    assert env.get("pods", "p").metadata.deletionGracePeriodSeconds == 20
    await env.delete("pods", "p", grace_period_s=5)
    meta = env.get("pods", "p").metadata
    assert meta.deletionGracePeriodSeconds == 5
    assert meta.deletionTimestamp.seconds == int(START) + 5


@pytest.mark.parametrize("phase", ["", "Succeeded", "Failed"])
async def test_pod_that_is_not_running_is_deleted_immediately(env: RegistryLab, phase: str) -> None:
    await env.create("pods", pod("p", node="n1" if phase else ""))
    if phase:
        finished = env.copy("pods", "p")
        finished.status.phase = phase
        await env.update("pods", finished, "status")
    await env.delete("pods", "p")
    assert env.get("pods", "p") is None


async def test_finalizers_block_deletion(env: RegistryLab) -> None:
    sent = config_map()
    sent.metadata.finalizers.append("example.com/wait")
    await env.create("configmaps", sent)
    await env.delete("configmaps", "settings")
    updated = env.copy("configmaps", "settings")
    assert updated.metadata.deletionTimestamp.seconds == int(START)
    updated.metadata.finalizers.append("example.com/more")
    with pytest.raises(ApiError, match="no new finalizers"):
        await env.update("configmaps", updated)
    del updated.metadata.finalizers[:]
    await env.update("configmaps", updated)
    assert env.get("configmaps", "settings") is None


async def test_a_pod_with_finalizers_also_waits_for_its_node(env: RegistryLab) -> None:
    sent = pod("p", node="n1")
    sent.metadata.finalizers.append("example.com/wait")
    await env.create("pods", sent)
    await env.delete("pods", "p")
    without_finalizers = env.copy("pods", "p")
    del without_finalizers.metadata.finalizers[:]
    await env.update("pods", without_finalizers)
    assert env.get("pods", "p") is not None, "the pod stays until its node has stopped it"
    await env.delete("pods", "p", grace_period_s=0)
    assert env.get("pods", "p") is None


@pytest.mark.parametrize(
    ("propagation", "finalizer"),
    [(Propagation.FOREGROUND, "foregroundDeletion"), (Propagation.ORPHAN, "orphan")],
)
async def test_propagation_policy_sets_a_garbage_collector_finalizer(
    env: RegistryLab, propagation: Propagation, finalizer: str
) -> None:
    await env.create("deployments.apps", deployment())
    await env.delete("deployments.apps", "web", propagation=propagation)
    marked = env.get("deployments.apps", "web").metadata
    assert list(marked.finalizers) == [finalizer]
    assert marked.HasField("deletionTimestamp")
    assert marked.generation == 2
    await env.delete("deployments.apps", "web", propagation=Propagation.BACKGROUND)
    assert env.get("deployments.apps", "web") is None


async def test_preconditions(env: RegistryLab) -> None:
    created = await env.create("configmaps", config_map())
    with pytest.raises(ApiError, match="uid in the precondition"):
        await env.delete("configmaps", "settings", uid="another")
    with pytest.raises(ApiError, match="modified"):
        await env.delete("configmaps", "settings", expect_revision=created.revision + 1)
    with pytest.raises(ApiError, match="must not be negative"):
        await env.delete("configmaps", "settings", grace_period_s=-1)
    uid = created.message.metadata.uid
    await env.delete("configmaps", "settings", uid=uid, expect_revision=created.revision)
    with pytest.raises(ApiError) as refused:
        await env.delete("configmaps", "settings")
    assert refused.value.reason is Reason.NOT_FOUND


async def test_a_dry_run_delete_deletes_nothing(env: RegistryLab) -> None:
    await env.create("configmaps", config_map())
    await env.one(Intent(IntentVerb.DELETE, "configmaps", "default", "settings"), dry_run=True)
    assert env.get("configmaps", "settings") is not None


async def test_namespace_is_deleted_in_two_steps(env: RegistryLab) -> None:
    await env.create("namespaces", namespace())
    namespaced = config_map()
    namespaced.metadata.namespace = "team"
    await env.create("configmaps", namespaced)
    await env.delete("namespaces", "team", "")
    assert env.get("namespaces", "team", "").status.phase == "Terminating"
    namespaced.metadata.name = "late"
    with pytest.raises(ApiError, match="because it is being terminated") as refused:
        await env.create("configmaps", namespaced)
    assert refused.value.reason is Reason.FORBIDDEN
    final = env.copy("namespaces", "team", "")
    del final.spec.finalizers[:]
    with pytest.raises(ApiError, match="still contains configmaps"):
        await env.update("namespaces", final, "finalize")
    await env.delete("configmaps", "settings", "team")
    await env.update("namespaces", final, "finalize")
    assert env.get("namespaces", "team", "") is None


async def test_namespace_is_not_finalized_during_a_create(env: RegistryLab) -> None:
    await env.create("namespaces", namespace())
    await env.delete("namespaces", "team", "")
    env.registry._creating["team"] = 1
    final = env.copy("namespaces", "team", "")
    del final.spec.finalizers[:]
    with pytest.raises(ApiError, match="that is being created"):
        await env.update("namespaces", final, "finalize")
    del env.registry._creating["team"]
    await env.update("namespaces", final, "finalize")
    assert env.get("namespaces", "team", "") is None


async def test_finalizers_of_a_namespace_change_only_through_finalize(env: RegistryLab) -> None:
    await env.create("namespaces", namespace())
    sent = env.copy("namespaces", "team", "")
    del sent.spec.finalizers[:]
    await env.update("namespaces", sent)
    assert list(env.get("namespaces", "team", "").spec.finalizers) == ["kubernetes"]


async def test_system_namespaces_cannot_be_deleted(env: RegistryLab) -> None:
    for name in ("default", "kube-system"):
        with pytest.raises(ApiError, match="may not be deleted"):
            await env.delete("namespaces", name, "")


async def test_binding(env: RegistryLab) -> None:
    await env.create("nodes", node())
    await env.create("pods", pod("p"))

    def bind(to: str) -> Intent:
        return Intent(IntentVerb.UPDATE, "pods", "default", "p", pod(node=to), "binding")

    with pytest.raises(ApiError, match='nodes "gone" not found'):
        await env.one(bind("gone"))
    await env.one(bind("n1"))
    after = env.get("pods", "p")
    assert after.spec.nodeName == "n1"
    assert [(c.type, c.status) for c in after.status.conditions] == [("PodScheduled", "True")]
    with pytest.raises(ApiError, match='already bound to node "n1"'):
        await env.one(bind("n1"))
    before = env.engine.revision
    await env.update("pods", pod("p"))
    assert env.engine.revision == before, "reapplying the unbound manifest must change nothing"
    waiting = pod("r")
    waiting.metadata.finalizers.append("example.com/wait")
    await env.create("pods", waiting)
    await env.delete("pods", "r")
    with pytest.raises(ApiError, match="being deleted"):
        await env.one(Intent(IntentVerb.UPDATE, "pods", "default", "r", pod(node="n1"), "binding"))


@pytest.mark.parametrize(
    ("node_name", "who", "grace_s", "phase"),
    [
        ("n1", for_node("n1"), 0, "Failed"),
        ("n1", for_controller("node-lifecycle"), 0, "Failed"),
        ("", Identity("ann"), None, "Failed"),
        ("n1", for_controller("job-controller"), None, "Pending"),
        ("n1", Identity("ann"), 0, "Pending"),
    ],
)
async def test_pod_held_by_a_finalizer_fails_when_no_node_will_report_its_exit(
    env: RegistryLab, node_name: str, who: Identity, grace_s: int | None, phase: str
) -> None:
    """The identity `who` deletes a pod that is bound to `node_name` ("" if it is unbound)."""
    sent = pod("p", node=node_name)
    sent.metadata.finalizers.append("example.com/counting")
    await env.create("pods", sent)
    intent = Intent(IntentVerb.DELETE, "pods", "default", "p", grace_period_s=grace_s)
    await env.registry.commit([intent], who)
    assert env.get("pods", "p").status.phase == phase
