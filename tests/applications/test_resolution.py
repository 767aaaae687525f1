"""Before a release changes anything, its images are pulled and its objects are checked."""

import pytest

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.gateway import CONTROLLER_NAME
from holdfast.api.features.images import images, oci
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.controller import pulls, resolution
from holdfast.applications.model import descriptions, kinds
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.rpc import needed_images
from tests.support.releases import Shop, describe, services

SUCCEEDED, REFUSED = ReleasePhase.SUCCEEDED, ReleasePhase.REFUSED
ONE, TWO, THREE = (f"sha256:{digit * 64}" for digit in "123")
MISSING = ApiError(Reason.NOT_FOUND, "not found")
STORED = "holdfast.internal/web:main"


@pytest.fixture
async def shop():
    shop = await Shop.create()
    world = shop.world
    await create(
        world,
        "ingressclasses.networking.k8s.io",
        "holdfast",
        "",
        spec={"controller": CONTROLLER_NAME},
    )
    return shop


async def create(world, resource, name, namespace="default", labels=None, **fields):
    metadata = {"name": name, "namespace": namespace, "labels": labels or {}}
    return await world.create(resource, {"metadata": metadata, **fields})


def web(image="app:1", **keys):
    return {"web": {"image": image, "restart": "always", **keys}}


def served(*hosts, issuer="none"):
    return {"x-holdfast": {"hosts": hosts, "issuer": issuer}}


def image_of(shop, name="web"):
    return shop.world.get("deployments.apps", name).spec.template.spec.containers[-1].image


def requested(shop):
    """Return the pulls since the last call."""
    requests, shop.world.images.requests = shop.world.images.requests, []
    return sorted((node, request.image) for node, request in requests)


async def released(shop, described, **options):
    await shop.deploy(described, **options)
    status = await shop.finish()
    assert status.phase == SUCCEEDED, status.message
    return status


async def refused(shop, request):
    """Return the lines of a refusal, which must come at once and change nothing."""
    before = shop.live, [pod.metadata.uid for pod in shop.pods()]
    status = shop.status(await request)
    assert status.phase == REFUSED, status
    assert (shop.live, [pod.metadata.uid for pod in shop.pods()]) == before
    lines = [line.strip() for line in status.message.splitlines()]
    return lines[1:] or lines


async def push(world, digest, image=STORED):
    """Store an image, and keep the one that its tag meant before under its digest."""
    name = images.object_name(image)
    if old := world.get(images.RESOURCE, name):
        earlier = old.spec.blobs[0].digest
        await push(world, earlier, f"{image.rpartition(':')[0]}@{earlier}")
        await remove(world, image)
    blobs = [{"digest": digest, "size": 1, "mediaType": oci.MANIFEST}]
    await create(world, images.RESOURCE, name, spec={"image": image, "blobs": blobs})


async def remove(world, image):
    def confirm(stored):
        stored.metadata.annotations[images.DELETE_IN_USE] = "true"

    await world.change(images.RESOURCE, images.object_name(image), confirm)
    await world.delete(images.RESOURCE, images.object_name(image))


async def add_ingress(world, namespace, host):
    if world.get("namespaces", namespace) is None:
        await create(world, "namespaces", namespace, "")
    backend = {"service": {"name": "other", "port": {"number": 80}}}
    rule = {
        "host": host,
        "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]},
    }
    spec = {"ingressClassName": "holdfast", "rules": [rule]}
    await create(world, "ingresses.networking.k8s.io", "other", namespace, spec=spec)


async def enforce(world, level, mode="enforce"):
    def label(namespace):
        namespace.metadata.labels[f"pod-security.kubernetes.io/{mode}"] = level

    await world.change("namespaces", "default", label)


async def limit(world, **hard):
    world.engine.term = 0  # A write that reserves a quota is tied to the term.
    hard = {name.replace("_", "."): amount for name, amount in hard.items()}
    await create(world, "resourcequotas", "team", spec={"hard": hard})


async def test_mistyped_tags_are_refused_together_while_the_database_runs(shop):
    await released(shop, services())
    shop.world.images.known |= {"db:typo": MISSING, "app:typo": MISSING}
    lines = await refused(shop, shop.deploy(services("app:typo", worker="app:1", db="db:typo")))
    assert sorted(lines) == [
        f'services.{name}.image: on node "n1": not found' for name in ("db", "task", "web")
    ]


async def test_only_new_images_are_pulled_and_each_once(shop):
    await released(shop, services())
    assert requested(shop) == [("n1", "app:1"), ("n1", "db:1")]
    await released(shop, services(color="blue"))
    await shop.set({"COLOR": b"green"})
    await shop.finish()
    assert requested(shop) == []
    await released(shop, services(db="db:2"))
    assert requested(shop) == [("n1", "db:2")]


async def test_what_an_image_declares_is_known_before_its_pods_start(shop):
    shop.world.images.known["app:1"] = PulledImage(
        id=TWO, digests=[ONE], user="33:34", ports=[22, 3000], http_ports=[22, 3000], volumes=["/v"]
    )
    status = await released(shop, web(user="www", **served("a.test")))
    resolved = descriptions.service_of(status.spec, "web").resolvedImage
    assert (resolved.digest, resolved.ports, resolved.httpPort) == (ONE, [22, 3000], 3000)
    (pod,) = shop.pods()
    container = pod.spec.containers[-1]
    assert (container.image, container.ports[0].containerPort) == (f"app:1@{ONE}", 3000)
    assert (container.securityContext.runAsUser, container.securityContext.runAsGroup) == (33, 34)
    assert "/v" in [mount.mountPath for mount in container.volumeMounts]


async def test_a_user_that_the_image_lacks_is_refused(shop):
    shop.world.images.known["app:1"] = PulledImage()
    lines = await refused(shop, shop.deploy(web(user="www")))
    assert lines == ['services.web.user: the image app:1 has no "www"']


async def test_a_moved_tag_is_pulled_only_with_always_and_an_undo_returns_to_its_digest(shop):
    known, always = shop.world.images.known, web(pull_policy="always")
    known["app:1"] = PulledImage(digests=[TWO])
    await released(shop, web())
    known["app:1"] = PulledImage(digests=[THREE])
    assert shop.status(await shop.deploy(web())).phase == ReleasePhase.UNCHANGED
    await released(shop, always)
    assert [pod.spec.containers[0].image for pod in shop.pods()] == [f"app:1@{THREE}"]
    known["app:1"] = PulledImage(digests=[ONE, THREE])
    assert shop.status(await shop.deploy(always)).phase == ReleasePhase.UNCHANGED
    known[f"app:1@{TWO}"] = MISSING
    assert await refused(shop, shop.undo()) == ['services.web.image: on node "n1": not found']
    del known[f"app:1@{TWO}"]
    await shop.undo()
    assert (await shop.finish()).phase == SUCCEEDED and image_of(shop) == f"app:1@{TWO}"


@pytest.mark.parametrize("policy", ["always", "missing"])
async def test_a_tag_that_moves_in_the_clusters_store(shop, policy):
    world, always = shop.world, web(STORED, pull_policy=policy)
    assert "push it there" in (await refused(shop, shop.deploy(always)))[0]
    for digest in (ONE, TWO):
        await push(world, digest)
        await released(shop, always)
        assert image_of(shop) == f"{STORED}@{digest}"
    await shop.undo()
    assert (await shop.finish()).phase == SUCCEEDED and image_of(shop) == f"{STORED}@{ONE}"
    await remove(world, STORED)
    assert "push it there" in (await refused(shop, shop.undo(2)))[0]


async def test_an_undo_to_an_imported_image_that_was_replaced_is_refused(shop):
    shop.world.images.known["app:1"] = PulledImage(id=ONE)
    await released(shop, web())
    assert image_of(shop) == "app:1"
    await released(shop, web("app:2"))
    shop.world.images.known["app:1"] = PulledImage(id=TWO)
    assert "has been replaced" in (await refused(shop, shop.undo()))[0]


async def test_every_kept_release_keeps_the_images_of_its_tasks_and_seeds(shop):
    task, seed = "holdfast.internal/task:1", "holdfast.internal/seed:1"
    for image in (task, seed):
        await push(shop.world, ONE, image)
    first = describe(services() | {"task": services(task)["task"]})
    volume = first.spec.volumes[0]
    volume.origin, volume.folder, volume.seed = descriptions.VolumeOrigin.FOLDER, "data", seed
    await released(shop, first)
    await released(shop, services())
    for replica_set in shop.world.all("replicasets.apps"):
        if not replica_set.spec.replicas:
            await shop.world.delete("replicasets.apps", replica_set.metadata.name)
    assert {("default", f"{task}@{ONE}"), ("default", seed)} <= await needed_images.scan(
        shop.world.cache
    )
    with pytest.raises(ApiError, match=f"is used by {kinds.RELEASES}"):
        await shop.world.delete(images.RESOURCE, images.object_name(task))


async def test_an_image_is_pulled_where_its_pods_run_and_all_nodes_get_one_digest(shop):
    world = shop.world
    await released(shop, web())
    for name in ("n0", "n2", "n3"):
        await world.node(name)
    await world.ready("n0", "False")
    requested(shop)
    await released(shop, web("app:2"))
    assert requested(shop) == [("n1", "app:2")]
    world.images.known |= {
        "app:3": PulledImage(digests=[ONE]),
        "n1 app:3": PulledImage(digests=[TWO]),
    }
    await released(shop, web("app:3", deploy={"replicas": 2}))
    assert requested(shop) == [("n1", "app:3"), ("n2", "app:3"), ("n2", f"app:3@{TWO}")]
    assert image_of(shop) == f"app:3@{TWO}"


async def test_an_image_is_pulled_on_the_node_of_its_volume(shop):
    world = shop.world
    await world.node("n2")
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n2"]}]}
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    local = {"local": {"path": "/v"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}
    await create(
        world, "persistentvolumes", "v", "", spec=spec | local | {"capacity": {"storage": "1"}}
    )
    claim = spec | {"volumeName": "v", "resources": {"requests": {"storage": "1"}}}
    await create(world, "persistentvolumeclaims", "data", spec=claim)
    await shop.deploy(describe(web(volumes=["data:/d"]), volumes={"data": {"external": True}}))
    assert requested(shop) == [("n2", "app:1")]


async def test_a_node_gets_only_the_pull_secrets_that_the_pod_would_bring(shop):
    world, login = shop.world, {".dockerconfigjson": "e30="}
    for name in ("named", "unnamed"):
        await create(world, "secrets", name, type="kubernetes.io/dockerconfigjson", data=login)
    await create(world, "secrets", "password", data={"key": "e30="})
    listed = [{"name": name} for name in ("named", "password", "missing")]
    await create(world, "serviceaccounts", "default", imagePullSecrets=listed)
    await shop.deploy(web())
    ((_, request),) = world.images.requests
    assert [Secret.FromString(each).metadata.name for each in request.secrets] == ["named"]


async def test_a_new_leader_pulls_again_and_an_unreachable_node_is_not_awaited_forever(shop):
    world = shop.world
    world.images.unreachable.add("n1")
    name = await shop.deploy(web())
    assert shop.status(name).message == "pulling app:1 on n1" and not shop.live
    shop.change_leader()
    await world.wait(1)
    world.images.unreachable.clear()
    assert (await shop.finish()).phase == SUCCEEDED
    world.images.unreachable.add("n1")
    name = await shop.deploy(web("app:2"))
    for _ in range(2):
        await world.wait(pulls.UNREACHABLE_S)
    assert shop.status(name).message.endswith('node "n1" is not connected')


async def test_the_limit_holds_across_leaders(shop):
    shop.world.images.unreachable.add("n1")
    await shop.deploy(web())
    status = await shop.finish(changes_leader=True)
    assert status.message == "the release was still pulling app:1 on n1 after 15 minutes"


async def test_a_cluster_without_a_ready_node(shop):
    await shop.world.ready("n1", "False")
    name = await shop.deploy(web())
    assert shop.status(name).message == "waiting for a ready node to pull app:1"
    assert (await shop.finish()).message == "services.web.image: no node is ready to pull app:1"


async def test_a_slow_pull_hardly_delays_a_refusal(shop):
    shop.world.images.unreachable.add("n1")
    name = await shop.deploy(web(**served("a.test", issuer="typo")))
    await shop.world.wait(resolution.COLLECT_S)
    assert shop.status(name).phase == REFUSED


async def test_one_message_has_every_line_that_must_change(shop):
    world = shop.world
    await add_ingress(world, "production", "a.test")
    await add_ingress(world, "default", "b.test")
    await enforce(world, "baseline")
    await limit(world, pods="2")
    world.images.known["app:typo"] = MISSING
    described = web("app:typo", **served("a.test", "b.test", issuer="typo"))
    described |= {"root": {"image": "forbidden:1", "privileged": True}}
    described |= {"many": {"image": "app:1", "deploy": {"replicas": 2}}}
    security, *lines = await refused(shop, shop.deploy(described))
    assert security.startswith("services.root.privileged: true makes the program root")
    assert [line.partition("; use one of")[0] for line in lines] == [
        'services.web.x-holdfast.hosts: the host "a.test" belongs to the namespace "production"',
        'services.web.x-holdfast.hosts: the host "b.test" is already served by the Ingress "other"'
        ' in the namespace "default": remove it there first',
        'services.web.x-holdfast.issuer: there is no issuer "typo"',
        'services.many, services.web: this needs 3 more of pods, but the ResourceQuota "team" has'
        " room for 2",
        'services.web.image: on node "n1": not found',
    ]
    assert ("n1", "forbidden:1") not in requested(shop)


@pytest.mark.parametrize("namespace", ["default", "production"])
async def test_an_undo_does_not_take_a_host_that_is_anothers_by_now(shop, namespace):
    await released(shop, web(**served("a.test")))
    await released(shop, web(**served("b.test")), allowHostRemoval=True)
    await add_ingress(shop.world, namespace, "a.test")
    (line,) = await refused(shop, shop.undo(allowHostRemoval=True))
    assert line.startswith('services.web.x-holdfast.hosts: the host "a.test"')


async def test_a_host_moves_between_the_services_of_one_application(shop):
    await released(shop, web(**served("a.test")))
    await released(shop, {"shop": web(**served("a.test"))["web"]})


async def test_a_wildcard_needs_an_issuer_that_can_certify_it(shop):
    (line,) = await refused(shop, shop.deploy(web(**served("*.a.test", issuer="letsencrypt"))))
    assert "no DNS provider" in line
    await shop.deploy(web(**served("*.a.test", issuer="cluster-ca")))
    assert shop.pods()


async def test_admission_policies_see_the_objects_and_their_pods(shop):
    group = "admissionregistration.k8s.io"
    rules = {"pods": "!object.spec.containers[0].image.startsWith('evil')", "services": "false"}
    for resource, expression in rules.items():
        match = {"apiGroups": [""], "apiVersions": ["*"], "operations": ["CREATE"]}
        spec = {
            "matchConstraints": {"resourceRules": [match | {"resources": [resource]}]},
            "validations": [{"expression": expression}],
        }
        await create(shop.world, f"validatingadmissionpolicies.{group}", resource, "", spec=spec)
        spec = {"policyName": resource, "validationActions": ["Deny"]}
        await create(
            shop.world, f"validatingadmissionpolicybindings.{group}", resource, "", spec=spec
        )
    lines = await refused(shop, shop.deploy(web("evil:1")))
    assert [line.split()[:2] for line in lines] == [["services.web:", name] for name in rules]
    assert requested(shop) == []


async def test_an_author_who_may_not_create_the_pods_pulls_nothing(shop):
    group = "rbac.authorization.k8s.io"
    rule = {"apiGroups": ["", "holdfast.dev"], "resources": ["*"], "verbs": ["*"]}
    await create(shop.world, f"roles.{group}", "partial", rules=[rule])
    role, jane = (
        {"apiGroup": group, "kind": "Role", "name": "partial"},
        {"kind": "User", "name": "jane"},
    )
    await create(shop.world, f"rolebindings.{group}", "jane", roleRef=role, subjects=[jane])
    lines = await refused(shop, shop.deploy(web(), Identity("jane")))
    assert any('cannot create resource "deployments"' in line for line in lines)
    assert requested(shop) == []


async def test_a_full_quota_stops_only_what_needs_more(shop):
    world, always = shop.world, web(pull_policy="always", **served("a.test"))
    world.images.known["app:1"] = PulledImage(digests=[ONE])
    await enforce(world, "baseline")
    await released(shop, always)
    await limit(world, pods="1")
    assert shop.status(await shop.deploy(always)).phase == ReleasePhase.UNCHANGED
    world.images.known["app:1"] = PulledImage(digests=[TWO])
    (line,) = await refused(shop, shop.deploy(always))
    assert line.endswith("unless deploy.update_config.order is stop-first")
    always["web"]["deploy"] = {"update_config": {"order": "stop-first"}}
    await released(shop, always)
    assert image_of(shop) == f"app:1@{TWO}"


async def test_a_quota_counts_the_defaults_of_a_limit_range(shop):
    await limit(shop.world, limits_memory="1Gi")
    (line,) = await refused(shop, shop.deploy(web()))
    assert line.startswith(
        'services.web.deploy.resources: the ResourceQuota "team" needs limits.memory'
    )
    limits = [{"type": "Container", "default": {"memory": "600Mi"}}]
    await create(shop.world, "limitranges", "defaults", spec={"limits": limits})
    (line,) = await refused(shop, shop.deploy(web(deploy={"replicas": 2})))
    assert "needs 1200Mi more of limits.memory" in line
    await released(shop, web())


async def test_a_release_command_needs_room_too(shop):
    await released(shop, web())
    await limit(shop.world, pods="1")
    lines = await refused(shop, shop.deploy(web("app:2", **{"x-holdfast": {"release": "migrate"}})))
    assert lines[-1].startswith("the release command")


async def test_admission_warns_only_of_what_the_release_does_not_create(shop):
    assert not (await released(shop, services())).warnings
    await enforce(shop.world, "baseline", mode="warn")
    described = services() | {"root": {"image": "app:1", "privileged": True, "restart": "always"}}
    (warning,) = (await released(shop, described)).warnings
    assert "would violate PodSecurity" in warning
