"""Tests for the basic semantics of writes through the registry.

They cover UIDs, generations, field managers, no-op updates, preconditions, batches and retries.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry. `env.commit` submits a batch of them and returns a
result or an error for each. `env.one` submits a single intent and raises its error.
"""

from __future__ import annotations

import asyncio
import re

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.support.registry import START, RegistryLab, config_map, deployment, pod


async def test_a_new_object_gets_its_identity(env: RegistryLab) -> None:
    sent = config_map()
    sent.metadata.uid = "mine"
    sent.metadata.generation = 40
    sent.metadata.deletionTimestamp.seconds = 1
    entry = await env.create("configmaps", sent, field_manager="kubectl")
    meta = entry.message.metadata
    assert re.fullmatch(
        r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", meta.uid
    )
    assert meta.creationTimestamp.seconds == int(START)
    assert not meta.HasField("deletionTimestamp")
    assert not meta.HasField("generation"), "a kind without a spec has no generation"
    assert [(m.manager, m.operation, m.apiVersion) for m in meta.managedFields] == [
        ("kubectl", "Update", "v1")
    ]
    assert entry.message.metadata.resourceVersion == "", "resourceVersion is never stored"


async def test_field_manager_defaults_to_the_caller(env: RegistryLab) -> None:
    entry = await env.create("configmaps", config_map())
    assert [m.manager for m in entry.message.metadata.managedFields] == ["admin"]


async def test_generation_counts_changes_of_spec_only(env: RegistryLab) -> None:
    created = await env.create("deployments.apps", deployment())
    assert created.message.metadata.generation == 1
    labelled = env.copy("deployments.apps", "web")
    labelled.metadata.labels["tier"] = "front"
    assert (await env.update("deployments.apps", labelled)).message.metadata.generation == 1
    scaled = env.copy("deployments.apps", "web")
    scaled.spec.replicas = 5
    assert (await env.update("deployments.apps", scaled)).message.metadata.generation == 2
    with_status = env.copy("deployments.apps", "web")
    with_status.status.replicas = 5
    after = await env.update("deployments.apps", with_status, "status")
    assert after.message.metadata.generation == 2


async def test_an_unchanged_update_writes_nothing(env: RegistryLab) -> None:
    created = await env.create("configmaps", config_map())
    before = env.engine.revision
    env.now += 100
    repeated = await env.update("configmaps", config_map())
    assert repeated.revision == created.revision
    assert env.engine.revision == before


async def test_an_update_cannot_change_system_owned_fields(env: RegistryLab) -> None:
    created = await env.create("deployments.apps", deployment())
    sent = deployment(replicas=4)
    sent.metadata.creationTimestamp.seconds = 5
    sent.metadata.generation = 99
    sent.status.replicas = 77
    after = (await env.update("deployments.apps", sent)).message
    assert after.metadata.uid == created.message.metadata.uid
    assert after.metadata.creationTimestamp.seconds == int(START)
    assert after.metadata.generation == 2
    assert after.status.replicas == 0


async def test_a_status_update_changes_only_the_status(env: RegistryLab) -> None:
    await env.create("deployments.apps", deployment())
    sent = env.copy("deployments.apps", "web")
    sent.spec.replicas = 50
    sent.metadata.labels["x"] = "y"
    sent.status.readyReplicas = 2
    after = (await env.update("deployments.apps", sent, "status")).message
    assert (after.spec.replicas, after.status.readyReplicas) == (3, 2)
    assert "x" not in after.metadata.labels
    managers = [(m.manager, m.subresource) for m in after.metadata.managedFields]
    assert managers == [("admin", ""), ("admin", "status")]
    before = env.engine.revision
    await env.update("deployments.apps", env.copy("deployments.apps", "web"), "status")
    assert env.engine.revision == before


async def test_names_are_generated(env: RegistryLab) -> None:
    first = await env.create("pods", pod(generate="web-"))
    second = await env.create("pods", pod(generate="web-"))
    names = [first.key.name, second.key.name]
    assert all(re.fullmatch(r"web-[bcdfghjklmnpqrstvwxz2456789]{5}", name) for name in names)
    assert names[0] != names[1]
    assert first.message.metadata.generateName == "web-"


@pytest.mark.parametrize("is_owned", [False, True])
async def test_generated_name_that_collides_is_regenerated(
    env: RegistryLab, is_owned: bool
) -> None:
    """If `is_owned` is true, the intent owns its message, so the registry need not copy it."""

    async def create_seeded(seed: int) -> core.ConfigMap:
        # Reusing a seed makes the registry generate the same name again.
        env.seed = seed
        env.__post_init__()
        generated = config_map()
        generated.metadata.ClearField("name")
        generated.metadata.generateName = "c-"
        entry = await env.one(
            Intent(IntentVerb.CREATE, "configmaps", "", "", generated, owns_message=is_owned),
            field_manager="me",
        )
        assert entry is not None
        return entry.message

    first, second = await create_seeded(3), await create_seeded(3)
    assert first.metadata.name != second.metadata.name
    assert first.metadata.uid != second.metadata.uid
    assert [entry.manager for entry in second.metadata.managedFields] == ["me"]


async def test_create_does_not_mutate_the_callers_message(env: RegistryLab) -> None:
    sent = config_map()
    entry = await env.create("configmaps", sent)
    assert entry.message is not sent
    assert not sent.metadata.uid


async def test_pods_from_one_intent_differ_only_in_name_and_uid(env: RegistryLab) -> None:
    intent = Intent(IntentVerb.CREATE, "pods", "default", "", pod(generate="web-"))
    results = await env.commit(*[intent] * 4)
    created = [
        env.copy("pods", item.entry.key.name) for item in results if isinstance(item, WriteResult)
    ]
    assert (
        len({item.metadata.name for item in created})
        == len({item.metadata.uid for item in created})
        == 4
    )
    for item in created:
        item.metadata.ClearField("name")
        item.metadata.ClearField("uid")
    assert all(item == created[0] for item in created)


@pytest.mark.parametrize("revision_source", ["message", "intent"])
async def test_a_stale_revision_is_a_conflict_and_changes_nothing(
    env: RegistryLab, revision_source: str
) -> None:
    old = await env.create("configmaps", config_map())
    await env.update("configmaps", config_map(key="second"))
    sent = config_map(key="third")
    intent = Intent(IntentVerb.UPDATE, "configmaps", "default", "settings", sent)
    if revision_source == "message":
        sent.metadata.resourceVersion = str(old.revision)
    else:
        intent = Intent(
            IntentVerb.UPDATE,
            "configmaps",
            "default",
            "settings",
            sent,
            expect_revision=old.revision,
        )
    with pytest.raises(ApiError, match="the object has been modified") as refused:
        await env.one(intent)
    assert refused.value.reason is Reason.CONFLICT
    assert env.get("configmaps", "settings").data.get("key") == "second"


async def test_writers_without_a_precondition_never_see_a_conflict(env: RegistryLab) -> None:
    await env.create("deployments.apps", deployment())

    async def scale(number: int) -> None:
        sent = deployment(replicas=number)
        await env.update("deployments.apps", sent)

    async def report_status(number: int) -> None:
        sent = deployment()
        sent.status.replicas = number
        await env.update("deployments.apps", sent, "status")

    await asyncio.gather(*(scale(n) for n in (1, 2)), *(report_status(n) for n in (1, 2)))
    after = env.get("deployments.apps", "web")
    assert after.spec.replicas in (1, 2)
    assert after.status.replicas in (1, 2)


async def test_mismatched_uid_precondition_is_a_conflict(env: RegistryLab) -> None:
    await env.create("configmaps", config_map())
    intent = Intent(
        IntentVerb.UPDATE, "configmaps", "default", "settings", config_map(), uid="other"
    )
    with pytest.raises(ApiError, match="uid in the precondition"):
        await env.one(intent)


async def test_batch_returns_a_result_for_each_write_in_order(env: RegistryLab) -> None:
    create = Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("a"))
    update = Intent(IntentVerb.UPDATE, "configmaps", "default", "a", config_map("a", key="new"))
    absent = Intent(IntentVerb.DELETE, "configmaps", "default", "b")
    other = Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("c"))
    results = await env.commit(create, update, absent, other, create)
    outcomes = [result.reason if isinstance(result, ApiError) else "done" for result in results]
    assert outcomes == ["done", "done", Reason.NOT_FOUND, "done", Reason.ALREADY_EXISTS]
    assert env.get("configmaps", "a").data.get("key") == "new"


async def test_an_atomic_commit_is_all_or_nothing(env: RegistryLab) -> None:
    await env.create("configmaps", config_map("taken"))
    creates = [
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map(n)) for n in ("new", "taken")
    ]
    results = await env.commit(*creates, atomic=True)
    assert [getattr(a, "reason", None) for a in results] == [Reason.ALREADY_EXISTS] * 2
    assert env.get("configmaps", "new") is None
    results = await env.commit(creates[0], atomic=True)
    assert isinstance(results[0], WriteResult)
    duplicates = await env.commit(
        *(Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("z")) for _ in range(2)),
        atomic=True,
    )
    assert all(isinstance(a, ApiError) and a.reason is Reason.BAD_REQUEST for a in duplicates)
    invalid = Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("Bad Name"))
    results = await env.commit(
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("fine")), invalid, atomic=True
    )
    assert all(isinstance(a, ApiError) and a.reason is Reason.INVALID for a in results)
    assert env.get("configmaps", "fine") is None


async def test_a_repeated_atomic_commit_is_applied_once(env: RegistryLab) -> None:
    await env.create("configmaps", config_map("old"))
    intents = [
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("new")),
        Intent(IntentVerb.UPDATE, "configmaps", "default", "old", config_map("old", key="2")),
        Intent(IntentVerb.UPDATE, "configmaps", "default", "old2", config_map("old2")),
    ]
    await env.create("configmaps", config_map("old2"))
    first = await env.commit(*intents, atomic=True, request_id=b"a" * 16)
    before = env.engine.revision
    retried = await env.commit(*intents, atomic=True, request_id=b"a" * 16)
    assert env.engine.revision == before
    assert [a.revision for a in first if isinstance(a, WriteResult)] == [
        a.revision for a in retried if isinstance(a, WriteResult)
    ]


async def test_a_dry_run_does_everything_but_write(env: RegistryLab) -> None:
    before = env.engine.revision
    entry = await env.create("pods", pod(generate="x-"), dry_run=True)
    assert entry.message.spec.restartPolicy == "Always"
    assert env.engine.revision == before
    await env.create("configmaps", config_map())
    with pytest.raises(ApiError, match="already exists"):
        await env.create("configmaps", config_map(), dry_run=True)
    changed = await env.update("configmaps", config_map(key="new"), dry_run=True)
    assert changed.message.data.get("key") == "new"
    assert env.get("configmaps", "settings").data.get("key") == "value"


async def test_a_repeated_request_is_applied_once(env: RegistryLab) -> None:
    request_id = bytes(range(16))
    first = await env.create("pods", pod(generate="w-"), request_id=request_id)
    before = env.engine.revision
    retried = await env.create("pods", pod(generate="w-"), request_id=request_id)
    assert (retried.key, retried.revision) == (first.key, first.revision)
    assert env.engine.revision == before


async def test_repeated_batch_gets_the_original_results(env: RegistryLab) -> None:
    request_id = bytes(16)[:-1] + b"\x01"
    await env.create("configmaps", config_map("old"))
    intents = [
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map("new")),
        Intent(IntentVerb.UPDATE, "configmaps", "default", "old", config_map("old", key="2")),
        Intent(IntentVerb.UPDATE, "configmaps", "default", "none", config_map("none")),
        Intent(IntentVerb.DELETE, "configmaps", "default", "old"),
    ]
    first = await env.commit(*intents, request_id=request_id)
    before = env.engine.revision
    retried = await env.commit(*intents, request_id=request_id)
    assert env.engine.revision == before

    def summarize(results: list[WriteResult | ApiError]) -> list[object]:
        return [a.reason if isinstance(a, ApiError) else a.revision for a in results]

    assert summarize(retried) == summarize(first)


async def test_repeated_request_gets_the_result_of_an_internal_retry(env: RegistryLab) -> None:
    """The first request conflicted with concurrent writes, so the registry prepared it again."""
    for name in ("a", "b", "c"):
        await env.create("configmaps", config_map(name))
    intents = [
        Intent(IntentVerb.UPDATE, "configmaps", "default", "c", config_map("c", key="2")),
        Intent(IntentVerb.DELETE, "configmaps", "default", "a"),
        Intent(IntentVerb.UPDATE, "configmaps", "default", "b", config_map("b", key="2")),
    ]
    for batch in (intents[1:2], intents):
        request_id = b"%016d" % len(batch)
        if env.get("configmaps", "a") is None:
            await env.create("configmaps", config_map("a"))
        _, _, first = await asyncio.gather(
            env.update("configmaps", config_map("a", key="9")),
            env.update("configmaps", config_map("b", key="9")),
            env.commit(*batch, request_id=request_id),
        )
        before = env.engine.revision
        retried = await env.commit(*batch, request_id=request_id)
        assert env.engine.revision == before
        assert [result.revision for result in retried] == [result.revision for result in first]


async def test_an_update_with_a_revision_may_be_repeated(env: RegistryLab) -> None:
    created = await env.create("configmaps", config_map())
    request_id = b"r" * 16
    sent = config_map(key="2")
    sent.metadata.resourceVersion = str(created.revision)
    first = await env.update("configmaps", sent, request_id=request_id)
    retried = await env.update("configmaps", sent, request_id=request_id)
    assert retried.revision == first.revision
    with pytest.raises(ApiError, match="modified"):
        await env.update("configmaps", sent, request_id=b"s" * 16)


async def test_the_number_of_field_managers_is_bounded(env: RegistryLab) -> None:
    await env.create("configmaps", config_map())
    for number in range(15):
        env.now += 1
        changed = env.copy("configmaps", "settings")
        changed.data[f"key{number}"] = "value"
        await env.update("configmaps", changed, field_manager=f"m{number}")
    managers = [m.manager for m in env.get("configmaps", "settings").metadata.managedFields]
    assert len(managers) == 10
    assert managers[-1] == "m14"


async def test_large_batches_yield_to_other_tasks(env: RegistryLab) -> None:
    iterations = 0

    async def count_iterations() -> None:
        nonlocal iterations
        while True:
            await asyncio.sleep(0)
            iterations += 1

    task = asyncio.create_task(count_iterations())
    intents = [
        Intent(IntentVerb.CREATE, "configmaps", "", "", config_map(f"c{n}")) for n in range(3000)
    ]
    results = await env.commit(*intents)
    task.cancel()
    assert all(isinstance(result, WriteResult) for result in results)
    assert iterations > 5


async def test_image_pull_secrets_default_to_those_of_the_service_account(env: RegistryLab) -> None:
    account = core.ServiceAccount(imagePullSecrets=[core.LocalObjectReference(name="team")])
    account.metadata.name, account.metadata.namespace = "puller", "default"
    await env.create("pods", pod("before"))
    await env.create("serviceaccounts", account)
    plain_pod, own_pod = pod("plain"), pod("own")
    plain_pod.spec.serviceAccountName = own_pod.spec.serviceAccountName = "puller"
    own_pod.spec.imagePullSecrets.add(name="mine")
    for sent, names in ((plain_pod, ["team"]), (own_pod, ["mine"]), (pod("other"), [])):
        stored = (await env.create("pods", sent)).message
        assert [ref.name for ref in stored.spec.imagePullSecrets] == names
    assert not plain_pod.spec.imagePullSecrets
    updated = env.copy("pods", "plain")
    updated.spec.ClearField("imagePullSecrets")
    assert (await env.update("pods", updated)).message.spec.imagePullSecrets


async def test_a_status_update_may_change_labels_and_annotations(env: RegistryLab) -> None:
    """As in Kubernetes, a status update can change the labels of a pod, but not of a Deployment."""
    for resource, message, keeps_label in (
        ("pods", pod("noted"), True),
        ("deployments.apps", deployment("noted"), False),
    ):
        await env.create(resource, message)
        sent = env.copy(resource, "noted")
        sent.metadata.annotations["seen"] = "yes"
        sent.metadata.labels["tier"] = "front"
        meta = (await env.update(resource, sent, "status")).message.metadata
        assert (meta.annotations.get("seen"), "tier" in meta.labels) == ("yes", keeps_label)
        bare = type(message)()
        bare.metadata.name, bare.metadata.namespace = "noted", "default"
        meta = (await env.update(resource, bare, "status")).message.metadata
        assert meta.annotations.get("seen") == "yes"
