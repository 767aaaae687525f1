"""Test the requests of the dashboard's WebSocket against a real control node."""

from __future__ import annotations

import json

import pytest
import yaml

from holdfast.control.dashboard.sockets import REQUEST_BYTES_MAX, REQUESTS_MAX
from tests.support.async_waiting import until

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1"}]}
"""
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .size}]
    schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}
"""


def config_maps(sizes):
    """Return ConfigMaps by name, each with a number of keys."""
    return yaml.safe_dump_all(
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name, "labels": {"team": "red", "parity": f"p{size % 2}"}},
            "data": {f"k{number}": "" for number in range(size)},
        }
        for name, size in sizes.items()
    )


def names(data):
    return [row["name"] for row in data["rows"]]


async def test_a_list_sends_the_rows_in_view_and_follows_changes(page, cluster, run):
    await run("apply", "-f", "-", stdin=config_maps({"a": 10, "b": 9, "c": 1, "d": 2}))
    query = {"resource": "configmaps", "namespace": cluster.namespace, "labelSelector": "team"}
    query |= {"sortColumn": 1, "limit": 2}
    number = await page.send(table=query)
    data = await page.until(number, bool)
    assert (data["total"], names(data), data["rows"][0]["cells"][:2]) == (4, ["c", "d"], ["c", "1"])
    await page.send(id=number, table=query | {"offset": 1, "descending": True})
    assert names(await page.until(number, lambda data: data["offset"])) == ["b", "d"]
    await run("apply", "-f", "-", stdin=config_maps({"e": 11}))
    await run("delete", "configmap", "b")
    await page.until(number, lambda data: names(data) == ["a", "d"])
    await page.send(id=number, table=query | {"search": "PARITY=p1 red"})
    await page.until(number, lambda data: (data["total"], names(data)) == (2, ["c", "e"]))


async def test_a_viewer_sees_one_namespace_until_the_binding_is_deleted(browser, viewer, run):
    async with browser.page(await browser.sign_in(viewer)) as page:
        assert (page.hello["namespaces"], page.hello["allNamespaces"]) == (
            [viewer.namespace],
            False,
        )
        for request in (
            {"table": {"resource": "nodes"}},
            {"table": {"resource": "secrets"}},
            {"table": {"resource": "pods", "namespace": "default"}},
            {"object": {"resource": "nodes", "name": "node-0"}},
            {"action": {"verb": "drain", "name": "node-0"}},
            {"edit": {"yaml": DEPLOYMENT, "namespace": viewer.namespace}},
            {"edit": {"yaml": DEPLOYMENT, "namespace": viewer.namespace, "apply": True}},
        ):
            assert (await page.error(**request))[0] == 403, request
        number = await page.send(table={"resource": "serviceaccounts"})
        data = await page.until(number, bool)
        assert {row["namespace"] for row in data["rows"]} == {viewer.namespace}
        await run("delete", "rolebinding", "viewer")
        await run("create", "serviceaccount", "later")
        while "data" in (reply := await page.reply(number)):
            assert "later" not in names(reply["data"])
        assert reply["error"]["code"] == 403

    def is_audited():
        lines = viewer.kubeconfig.with_name("audit.log").read_text().split("\n")[:-1]
        return any(
            (event["verb"], event["objectRef"]["resource"]) == ("watch", "secrets")
            and event["user"]["username"].endswith(f"{viewer.namespace}:viewer")
            for event in map(json.loads, lines)
            if event["requestURI"] == "/dashboard/api/socket" and "objectRef" in event
        )

    await until(is_audited, most_s=30)


@pytest.mark.parametrize("sort_column", [-1, 0])
async def test_a_list_goes_on_when_one_of_its_namespaces_is_lost(browser, viewer, run, sort_column):
    other = f"{viewer.namespace}-other"
    binding = yaml.safe_load(await run("get", "rolebinding", "viewer", "-o", "yaml"))
    binding["metadata"] = {"name": "viewer", "namespace": other}
    await run("create", "namespace", other)
    await run("create", "-n", other, "-f", "-", stdin=json.dumps(binding))
    await run("create", "-n", other, "configmap", "hidden")
    async with browser.page(await browser.sign_in(viewer)) as page:
        number = await page.send(table={"resource": "configmaps", "sortColumn": sort_column})
        await page.until(number, lambda data: "hidden" in names(data))
        await run("delete", "-n", other, "rolebinding", "viewer")
        await run("create", "configmap", "later")
        assert "hidden" not in names(await page.until(number, lambda data: "later" in names(data)))


async def test_custom_resources_are_listed_edited_and_still_garbage_collected(page, cluster, run):
    await run("apply", "-f", "-", "--wait", stdin=CRD)
    query = {"resource": "widgets.example.com", "namespace": cluster.namespace}
    widget = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, size: 1}"
    number = await page.send(table=query)
    await page.until(number, bool)
    await page.results(edit={"yaml": widget, "namespace": cluster.namespace, "apply": True})
    data = await page.until(await page.send(object=query | {"name": "w"}), bool)
    edited = data["yaml"].replace("size: 1", "size: 2")
    await page.results(edit={"yaml": edited, "original": data["yaml"], "apply": True})
    await page.send(id=number, table=query)
    await page.until(number, lambda data: [row["cells"] for row in data["rows"]] == [["w", "2"]])
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "w"}
    owner["uid"] = data["object"]["metadata"]["uid"]
    child = {"apiVersion": "v1", "kind": "ConfigMap"}
    child["metadata"] = {"name": "child", "ownerReferences": [owner]}
    await run("create", "-f", "-", stdin=json.dumps(child))
    await run("delete", "widget", "w")
    number = await page.send(object=query | {"resource": "configmaps", "name": "child"})
    await page.until(number, lambda data: data["object"] is None)


async def test_an_edit_does_not_give_a_removed_user_a_role_back(page, cluster, run):
    await run("create", "rolebinding", "team", "--clusterrole=view", "--user=ada", "--user=bob")
    resource = "rolebindings.rbac.authorization.k8s.io"
    target = {"resource": resource, "namespace": cluster.namespace, "name": "team"}
    text = (await page.until(await page.send(object=target), bool))["yaml"]
    edit = {"original": text, "yaml": text.replace("name: ada", "name: eve")}
    await run("patch", "rolebinding/team", "-p", "subjects: [{kind: User, name: ada}]")
    [plan] = await page.results(edit=edit)
    [conflict] = plan["conflicts"]
    assert conflict["path"] == "subjects" and "bob" not in conflict["stored"] + plan["merged"]
    assert (await page.error(edit=edit | {"apply": True}))[0] == 409
    assert await run("get", "rolebinding/team", "-o=jsonpath={.subjects[*].name}") == "ada"


async def test_an_edit_is_planned_then_applied_and_undone(page, cluster, run):
    await run("apply", "-f", "-", "--wait", stdin=DEPLOYMENT)
    target = {"resource": "deployments.apps", "namespace": cluster.namespace, "name": "web"}
    data = await page.until(await page.send(object=target), bool)
    assert "Replicas:" in data["describe"]
    edit = {"original": data["yaml"], "yaml": data["yaml"].replace("image: web:1", "image: web:2")}
    [plan] = await page.results(edit=edit)
    assert plan["results"] == ["deployment.apps/web configured"]
    assert any("2 created" in line and "2 removed" in line for line in plan["plan"]), plan
    assert "image: web:2" not in await run("get", "deploy/web", "-o", "yaml")
    await run("scale", "deploy/web", "--replicas=1")
    await page.results(edit=edit | {"apply": True})
    await run("rollout", "status", "deploy/web")
    assert await run("get", "deploy/web", "-o", "jsonpath={.spec.replicas}") == "1"
    [history] = await page.results(action=target | {"verb": "revisions"})
    revisions = [(item["images"], item["current"]) for item in history["revisions"]]
    assert revisions == [(["web:1"], False), (["web:2"], True)]
    lines = await page.results(action=target | {"verb": "undo"})
    assert lines == [{"line": "deployment/web rolled back to revision 1"}]
    await page.results(action=target | {"verb": "restart"})
    assert "restartedAt" in await run("get", "deploy/web", "-o", "yaml")
    [why] = await page.results(call={"method": "Planning/Why", "request": target})
    assert why.keys() >= {"troubles", "others", "summary"}


async def test_no_object_is_created_if_another_one_is_invalid(page, cluster, run):
    text = config_maps({"valid": 1, "Not_Valid": 1})
    code, message = await page.error(
        edit={"yaml": text, "namespace": cluster.namespace, "apply": True}
    )
    assert (code, "metadata.name" in message) == (422, True)
    assert "valid" not in await run("get", "configmaps")


async def test_a_blocked_drain_changes_nothing_and_a_forced_one_evicts(page, run):
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare"}}
    pod["spec"] = {"nodeName": "node-1", "containers": [{"name": "app", "image": "app"}]}
    await run("create", "-f", "-", stdin=json.dumps(pod))
    drain = {"verb": "drain", "name": "node-1"}
    assert "has no controller" in (await page.error(action=drain))[1]
    assert "SchedulingDisabled" not in await run("get", "nodes")
    try:
        lines = [item["line"] for item in await page.results(action=drain | {"force": True})]
    finally:
        await run("uncordon", "node-1")
    assert any(line.startswith("evicting pod") and line.endswith("/bare") for line in lines)
    assert lines[-1] == "node/node-1 drained"


@pytest.mark.parametrize(
    ("message", "text"),
    [
        ({}, "a message must have one of"),
        ({"table": []}, "table must be a JSON object"),
        ({"table": {"resource": "~dashboardsessions"}}, "dashboardsessions"),
        ({"table": {"resource": "pods", "limit": 201}}, "limit must be a whole number"),
        ({"table": {"resource": "pods", "sortColumn": 99}}, "sortColumn must be less than"),
        ({"table": {"resource": "pods", "labelSelector": "a=("}}, "selector"),
        ({"object": {"resource": "pods"}}, "name is required"),
        ({"call": {"method": "Access/CreateToken"}}, "method must be one of"),
        ({"call": {"method": "Planning/Why", "request": {"name": 1}}}, "name"),
        ({"action": {"verb": "undo", "resource": "pods"}}, "resource must be one of"),
        ({"action": {"verb": "backups", "limit": 51}}, "limit"),
        ({"edit": {"yaml": "a: ["}}, "line"),
        ({"edit": {"yaml": ""}}, "1 to 100 objects"),
    ],
)
async def test_a_bad_request_gets_a_sentence(browser, shared_cluster, message, text):
    async with browser.page(await browser.sign_in(shared_cluster)) as page:
        code, sentence = await page.error(**message)
        assert (code < 500, text in sentence) == (True, True), sentence


async def test_the_open_requests_of_a_socket_are_limited(page):
    query = {"table": {"resource": "nodes"}}
    numbers = [await page.send(**query) for _ in range(REQUESTS_MAX)]
    assert (await page.error(**query))[0] == 429
    await page.send(id=numbers[0], cancel=True)
    assert (await page.until(await page.send(**query), bool))["total"] == 2


async def test_the_size_of_the_open_requests_is_limited(page):
    query = {"resource": "nodes", "name": "node-0", "padding": "x" * (REQUEST_BYTES_MAX // 2)}
    number = await page.send(object=query)
    assert (await page.error(object=query))[0] == 429
    await page.send(id=number, cancel=True)
    assert (await page.until(await page.send(object=query), bool))["object"]


async def test_the_description_of_a_replica_set_counts_only_its_pods(page, cluster, run):
    await run("apply", "-f", "-", "--wait", stdin=DEPLOYMENT)
    name = await run("get", "replicasets", "-o", "jsonpath={.items[0].metadata.name}")
    await run("apply", "-f", "-", "--wait", stdin=DEPLOYMENT.replace("web", "other"))
    target = {"resource": "replicasets.apps", "namespace": cluster.namespace, "name": name}
    await page.until(await page.send(object=target), lambda data: "2 Running" in data["describe"])
