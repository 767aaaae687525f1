"""What the compiler makes of overrides, images, copies and shared pods."""

import hashlib
import json

import pytest

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import ApplicationValues, ServiceValues
from holdfast.api.errors import ApiError
from holdfast.api.objects import stable_addresses
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.applications.compiler import CompileFacts
from holdfast.applications.model import descriptions, names, one_off, shared_pods
from tests.applications.compose import compiling, corpus

SERVED = {"x-holdfast": {"hosts": ["a.test", "b.test"], "redirects": ["www.a.test"]}}
OLD, NEW = (f"sha256:{digit * 64}" for digit in "12")


@pytest.fixture
def describe(tmp_path):
    def describe(sections=None, **services):
        directory = compiling.write(tmp_path, services, **sections or {})
        return compiling.project(directory).description

    return describe


def message(compiled, name="web"):
    return codec.decode_object(compiled.objects["Deployment", name])[1]


def hosts(compiled):
    ingresses = {name: tree for (kind, name), tree in compiled.objects.items() if kind == "Ingress"}
    return {name: [rule["host"] for rule in ingresses[name]["spec"]["rules"]] for name in ingresses}


@pytest.mark.parametrize(
    ("project", "service", "digest"),
    [
        ("projects/observatory", "clock", "c8903e7bf67d"),
        ("projects/observatory", "dome", "64de348394c0"),
        ("projects/observatory", "stacker", "c8680a146d09"),
        ("projects/signposts", "archive", "750ec334fd0e"),
        ("projects/signposts", "maps", "29fbade47b94"),
        ("projects/signposts", "town", "3328ef02a126"),
        ("projects/turnstile", "counter", "3a75252406bd"),
        ("projects/wards", "kiosk", "0f6b07f4ac6d"),
        ("projects/wards", "ledger", "a47854b10889"),
        ("tricky/runtime", "offline", "3c0a5ec7f1cb"),
    ],
)
def test_a_pod_template_is_that_of_version_0_4(project, service, digest):
    """Any other template would replace users' pods in their first deploy after an upgrade.

    Pods keep their host ports until they change anyway, which test_published_ports.py shows.
    """
    compiled = compiling.project(corpus.ROOT / project, rolls_back=True, has_machine_ports=False)
    template = compiled.template(service)
    # test_upgraded_compiler.py shows that this one restarts no pod.
    template["metadata"].get("annotations", {}).pop("holdfast.dev/sysctls", None)
    text = json.dumps(template, sort_keys=True)
    assert hashlib.sha256(text.encode()).hexdigest()[:12] == digest, text


def test_overrides_win_over_the_description(describe):
    description = describe(web=SERVED | {"environment": {"A": "1", "B": "2"}}, db={})
    overrides = description.overrides
    overrides.variables.add(service="web", name="A", removed=True)
    overrides.variables.add(service="web", name="B")
    overrides.variables.add(service="gone", name="C")
    descriptions.values_of(description, "web").overrides["B"] = b"$3"
    overrides.hosts.add(service="web", host="a.test", removed=True)
    overrides.hosts.add(service="web", host="c.test", redirect=True)
    assert descriptions.variables_of(description, "web") == {"B": b"$3"}
    assert descriptions.variables_of(description, "db") == {}
    compiled = compiling.compiled(description)
    assert hosts(compiled) == {"web": ["b.test"], "web-redirects": ["www.a.test", "c.test"]}
    assert "//b.test:" in compiled.template()["metadata"]["annotations"][FIRST_REQUEST]


def test_an_emptied_secret_stays_so_that_the_template_does(describe):
    before = compiling.compiled(describe(web={"environment": {"A": "1"}}))
    assert compiling.compiled(describe(web={}), secrets={"web-env"}).template() == before.template()


def test_a_name_has_a_stable_address_unless_a_service_asks_for_its_pods(describe):
    def named(*aliases):
        return {"networks": {"default": {"aliases": aliases}}}

    peers = named("both") | {"deploy": {"endpoint_mode": "dnsrr"}}
    description = describe(api=named("both", "own"), peers=peers)
    for facts, expected in (({}, {"api", "own"}), (compiling.PORTABLE, set())):
        assert expected == {
            name
            for (_, name), tree in compiling.compiled(description, **facts).objects.items()
            if stable_addresses.ANNOTATION in tree["metadata"].get("annotations", {})
        }


def test_a_copy_gets_neither_the_hosts_nor_the_schedules_of_its_original(describe):
    routed = {"labels": {"traefik.http.routers.a.rule": "Host(`r.test`)"}, "expose": [80]}
    task = {"x-holdfast": {"schedule": "@daily"}, "volumes": ["data:/data"]}
    description = describe(web=SERVED, routed=routed, task=task)
    original = compiling.compiled(description)
    description.overrides.hosts.add(service="web", host="copy.test")
    copy = compiling.compiled(description, copied_from="shop")
    assert hosts(copy) == {"web": ["copy.test"]}
    assert copy.template() == original.template()
    assert copy.objects["CronJob", "task"]["spec"]["suspend"]
    for key in (("Deployment", "web"), (names.CLAIM, "p-data")):
        assert copy.objects[key]["metadata"]["annotations"][names.COPIED_FROM] == "shop"


def test_a_pod_names_its_image_by_digest_and_its_user_by_number(describe):
    description = describe(web={"pull_policy": "always", "user": "www", "volumes": ["data:/d"]})
    resolved = description.spec.services[0].resolvedImage
    resolved.reference, resolved.digest, resolved.user = f"web@{NEW}", NEW, "33:34"
    compiled = compiling.compiled(description)
    container = compiled.container()
    assert (container["image"], container["imagePullPolicy"]) == (f"web@{NEW}", "IfNotPresent")
    assert compiled.container()["securityContext"] == {"runAsUser": 33, "runAsGroup": 34}


def test_an_imported_image_changes_the_template_only_with_its_digest(describe):
    description = describe(web={})
    running = compiling.compiled(description)
    resolved = description.spec.services[0].resolvedImage
    resolved.reference, resolved.digest = "web", OLD
    live = {("Deployment", "web"): message(running)}
    digests = CompileFacts("default").with_live(live, description.spec).unmarked_digests
    assert compiling.compiled(description, unmarked_digests=digests).objects == running.objects
    resolved.digest = NEW
    template = compiling.compiled(description, unmarked_digests=digests).template()
    assert template["metadata"]["annotations"][names.IMAGE_DIGEST_ANNOTATION] == NEW


def test_a_service_restarts_with_whatever_replaces_its_dependency(describe):
    def template(*, restart=True, value=None, digest="", **api):
        dependency = {"api": {"condition": "service_started", "restart": restart}}
        description = describe(api=api, web={"depends_on": dependency})
        if digest:
            description.spec.services[0].resolvedImage.digest = digest
        if value:
            description.overrides.variables.add(service="api", name="A")
            description.values.services[0].overrides["A"] = value
        return json.dumps(compiling.compiled(description).template())

    changes = ({}, {"image": "api:2"}, {"digest": NEW}, {"value": b"1"}, {"environment": ["A=2"]})
    assert len({template(**change) for change in changes}) == len(changes)
    assert len({template(restart=False, **change) for change in changes}) == 1
    assert template(scale=3) == template()


def test_the_files_of_a_partial_release_win_in_a_shared_secret(describe):
    mounts, sections = {"configs": ["c"]}, {"configs": {"c": {"content": "old"}}}
    description = describe(sections, db=mounts, web=mounts)
    description.values.services[1].files["configs/c"] = b"new"
    secret = compiling.compiled(description, selected={"web"}).objects["Secret", "p-c"]
    assert codec.decode_object(secret)[1].data["c"] == b"new"


def test_values_come_from_a_secret_or_else_from_the_previous_release(describe):
    service = {"command": "serve $A $B", "environment": ["C", "D"], "configs": ["c"]}
    description = describe({"configs": {"c": {"content": "old"}}}, web=service)
    web = description.spec.services[0]
    web.command[:], web.mounts[0].files[0].key = ["$A", "$B"], "c"
    with pytest.raises(ApiError, match=r'services\.web\.volumes: the values have no file "c"'):
        compiling.compiled(description)
    previous = ServiceValues(name="web", references={"A": b"old", "B": b"kept"})
    data = {"A": b"new", "C": b"$x", "c": b"file", "unused": b""}
    values = descriptions.values_from(
        description.spec, data, ApplicationValues(services=[previous])
    )
    description = description._replace(values=values)
    assert descriptions.commands_of(description, "web")[1] == ["new", "kept"]
    assert descriptions.variables_of(description, "web") == {"C": b"$x"}
    assert ("Secret", "p-c") in compiling.compiled(description).objects


def test_a_required_value_that_is_missing_is_an_error(describe):
    description = describe(web={})
    description.spec.services[0].variables.add(name="A", value="${B:?}")
    with pytest.raises(
        ApiError, match=r"web\.environment\.A: the required variable B has no value"
    ):
        compiling.compiled(description)


def test_a_one_off_pod_gets_no_requests(describe):
    service = SERVED | {"container_name": "front", "ports": ["81:81", "80"], "command": "serve"}
    workload = message(compiling.compiled(describe(web=service)))
    template = one_off.template_for(workload, ["echo", "$(A)"])
    (container,) = template.spec.containers
    assert container.args == ["echo", "$$(A)"] and template.spec.restartPolicy == "Never"
    assert not (container.ports or container.HasField("readinessProbe"))
    assert dict(template.metadata.labels) == {
        names.PROJECT_LABEL: "p",
        names.SERVICE_LABEL: "web-run",
        f"{names.NETWORK_LABEL_PREFIX}p_default": "true",
    }
    assert FIRST_REQUEST not in template.metadata.annotations


def test_a_guest_never_runs_without_the_owner_of_its_network(describe):
    workload = message(compiling.compiled(describe(web={}, a={"network_mode": "service:web"})))
    containers = shared_pods.containers_of(workload.spec.template)
    assert [containers[name].restartPolicy for name in ("web", "a")] == ["Always", ""]
    for name, sidecars in (("a", ["web"]), ("web", [])):
        spec = one_off.template_for(workload, (), name).spec
        assert [each.name for each in (*spec.initContainers, *spec.containers)] == [*sidecars, name]


def test_a_value_cannot_be_multiplied_without_a_limit(describe):
    description = describe(**{f"s{index}": {"command": ["$A"] * 3} for index in range(12)})
    for values in description.values.services:
        values.references["A"] = b"x" * (1 << 20)
    with pytest.raises(ApiError, match="exceed 32 MiB in all"):
        compiling.compiled(description)
