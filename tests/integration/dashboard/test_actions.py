"""The dashboard's actions, terminal and YAML editor, in a browser against a real cluster."""

from __future__ import annotations

import itertools
import json
import re

import pytest
from playwright.sync_api import expect

from tests.support.objects import deployment_manifest, documents

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

IMAGE = "localhost/holdfast-demo:1"
WITHOUT_SHELL = {
    "name": "bare",
    "image": IMAGE,
    "command": ["/bin/sleep", "3600"],
    "env": [{"name": "PATH", "value": "/nowhere"}],
}
POD = {
    "terminationGracePeriodSeconds": 1,
    "containers": [{"name": "main", "image": IMAGE}, WITHOUT_SHELL],
}
WORKLOAD = documents(deployment_manifest("worker", POD))
# The cluster's only real node must keep running. This one has no agent, and the finalizer keeps the
# drain waiting.
SPARE_NODE = f"""
apiVersion: v1
kind: Node
metadata: {{name: spare}}
---
apiVersion: v1
kind: Pod
metadata: {{name: lingering, finalizers: [example.com/hold]}}
spec:
  nodeName: spare
  terminationGracePeriodSeconds: 0
  tolerations: [{{operator: Exists}}]
  containers: [{{name: main, image: "{IMAGE}"}}]
"""
_numbers = itertools.count(1)


@pytest.fixture
def namespace(lab):
    name = f"actions-{next(_numbers)}"
    lab.holdfast("create", "namespace", name)
    yield name
    lab.holdfast("delete", "namespace", name)


@pytest.fixture
def run(lab, namespace):
    """Return a function that runs a `holdfast` command in the test's namespace."""
    return lambda verb, *words, stdin="": lab.holdfast(verb, "-n", namespace, *words, stdin=stdin)


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def open_dialog(page, name):
    button(page.get_by_role("main"), name).click()
    return page.get_by_role("dialog")


def confirm(dialog, name):
    button(dialog, name).click()
    expect(dialog).to_have_count(0)


def stored(run, name):
    return json.loads(run("get", name, "-o", "json"))


def editor_of(page):
    return page.get_by_role("textbox", name="YAML")


def replace_line(page, old, new):
    """Replace the editor's first line that contains `old`, and keep its indentation."""
    editor_of(page).locator(".cm-line", has_text=old).first.click()
    page.keyboard.press("End")
    page.keyboard.press("Shift+Home")
    page.keyboard.insert_text(new)


def test_scale_restart_undo_and_delete(admin, run, namespace):
    page = admin.page
    run("apply", "-f", "-", stdin=WORKLOAD)
    admin.open(f"/applications/deployments.apps/{namespace}/worker")

    dialog = open_dialog(page, "Scale")
    dialog.get_by_label("Replicas").fill("0")
    expect(dialog).to_contain_text("This stops all of its pods.")
    admin.inspect("scale")
    confirm(dialog, "Scale")
    assert stored(run, "deployment/worker")["spec"]["replicas"] == 0

    run("patch", "deployment/worker", "-p", '{"spec": {"paused": true}}')
    button(open_dialog(page, "Restart"), "Restart").click()
    expect(dialog.get_by_role("alert")).to_contain_text("paused")
    admin.inspect("restart-refused")
    run("patch", "deployment/worker", "-p", '{"spec": {"paused": false}}')
    confirm(dialog, "Restart")
    assert "restartedAt" in str(stored(run, "deployment/worker")["spec"])

    revision = r"--for=jsonpath={.metadata.annotations.deployment\.kubernetes\.io/revision}=2"
    run("wait", "deployment/worker", revision, "--timeout=90s")
    open_dialog(page, "Undo")
    expect(dialog.get_by_role("radio", name="Revision 2")).to_be_disabled()
    expect(dialog.get_by_role("radio", name="Revision 1")).to_be_checked()
    admin.inspect("undo")
    confirm(dialog, "Roll back to revision 1")
    assert "restartedAt" not in str(stored(run, "deployment/worker")["spec"])

    open_dialog(page, "Delete")
    expect(dialog).to_contain_text(f"the Deployment worker in {namespace}")
    admin.inspect("delete")
    page.keyboard.press("Enter")  # The focus is on "Cancel".
    expect(dialog).to_have_count(0)
    assert "worker" in run("get", "deployments")
    confirm(open_dialog(page, "Delete"), "Delete")
    admin.shows("This Deployment does not exist.")


def test_cordon_and_drain(admin, run, namespace):
    page = admin.page
    run("apply", "-f", "-", stdin=SPARE_NODE)
    admin.open("/resources/nodes/-/spare")
    confirm(open_dialog(page, "Cordon"), "Cordon")
    admin.shows("Cordoned")
    button(page, "Uncordon").click()
    expect(button(page, "Cordon")).to_be_visible()

    dialog = open_dialog(page, "Drain")
    expect(dialog.get_by_role("alert")).to_contain_text("has no controller")
    expect(button(dialog, "Drain")).to_be_disabled()
    dialog.get_by_label("--force").check()
    expect(dialog.get_by_label("Pods to evict")).to_have_text(f"{namespace}/lingering")
    admin.inspect("drain-dry-run")
    assert not stored(run, "node/spare").get("spec", {}).get("unschedulable")

    button(dialog, "Drain").click()
    expect(dialog.get_by_role("log")).to_contain_text(f"evicting pod {namespace}/lingering")
    page.keyboard.press("Escape")  # Only the button ends a drain.
    admin.inspect("drain-progress")
    button(dialog, "Stop draining").click()
    expect(dialog).to_contain_text("The drain was stopped.")
    confirm(dialog, "Done")

    open_dialog(page, "Drain").get_by_label("--force").check()
    button(dialog, "Drain").click()
    run("patch", "pod/lingering", "--type=merge", "-p", '{"metadata": {"finalizers": null}}')
    expect(dialog).to_contain_text("The node is drained.")
    confirm(dialog, "Done")
    confirm(open_dialog(page, "Delete"), "Delete")
    admin.shows("This Node does not exist.")


def test_terminal(admin, run, namespace):
    page = admin.page
    run("apply", "-f", "-", stdin=WORKLOAD)
    admin.open(f"/applications/deployments.apps/{namespace}/worker?tab=terminal")
    admin.shows("Connected")
    pod, rows = page.get_by_label("Pod", exact=True).input_value(), page.locator(".xterm-rows")
    page.keyboard.type("ls /; echo in-$(hostname) größe-$((6 * 7))\n")
    expect(rows).to_contain_text(f"in-{pod} größe-42")
    admin.inspect("terminal")

    page.keyboard.type('s=$(stty size); echo ready-$?; until [ "$s" != "$(stty size)" ]; ')
    page.keyboard.type("do sleep 0.2; done; echo resized-$?\n")
    expect(rows).to_contain_text("ready-0")
    page.set_viewport_size({"width": 1200, "height": 700})
    expect(rows).to_contain_text("resized-0")

    page.keyboard.type("exit 3\n")
    admin.shows("Exited with status 3")
    button(page, "Reconnect").click()
    admin.shows("Connected")
    page.keyboard.type("echo again-$?\n")
    expect(rows).to_contain_text("again-0")
    page.keyboard.press("Shift+Tab")
    expect(page.get_by_label("Container", exact=True)).to_be_focused()

    admin.open(f"/resources/pods/{namespace}/{pod}?tab=terminal")
    expect(page.get_by_role("heading", name=pod)).to_be_visible()
    page.get_by_label("Container", exact=True).select_option("bare")
    admin.shows("This image has no shell", f"holdfast debug -n {namespace} {pod}")
    admin.inspect("terminal-no-shell")


def test_an_edit_is_planned_before_it_is_applied(admin, run, namespace):
    page = admin.page
    run("apply", "-f", "-", stdin=WORKLOAD)
    admin.open(f"/applications/deployments.apps/{namespace}/worker?tab=yaml")
    expect(button(page, "Review changes")).to_be_disabled()
    run("label", "deployment/worker", "seen=live")
    expect(editor_of(page)).to_contain_text("seen: live")

    replace_line(page, "replicas: 1", "replicas: -2")
    page.keyboard.press("Control+s")
    expect(page.get_by_role("alert")).to_contain_text("spec.replicas")
    run("label", "deployment/worker", "team=billing")
    admin.shows("This object has changed since you began editing.")
    admin.inspect("editor")
    dialog = open_dialog(page, "Show what changed")
    expect(dialog).to_contain_text("team: billing")
    confirm(dialog, "Close")

    replace_line(page, "replicas: -2", "replicas: 2")
    open_dialog(page, "Review changes")
    expect(dialog.locator(".cm-deletedChunk")).to_contain_text("replicas: 1")
    expect(dialog.get_by_label("Plan")).to_contain_text(re.compile(r"worker .*: \d created"))
    admin.inspect("editor-review")
    assert stored(run, "deployment/worker")["spec"]["replicas"] == 1
    confirm(dialog, "Apply")
    worker = stored(run, "deployment/worker")
    assert (worker["spec"]["replicas"], worker["metadata"]["labels"]["team"]) == (2, "billing")
    expect(editor_of(page)).to_contain_text("team: billing")
    expect(button(page, "Review changes")).to_be_disabled()


def test_edits_are_not_lost(admin, run, namespace):
    page, dialog = admin.page, admin.page.get_by_role("dialog")
    page.add_init_script(
        "window.WebSocket = class extends WebSocket {"
        " constructor(...words) { super(...words); window.lastSocket = this; } }"
    )
    page.reload()
    run("create", "configmap", "settings", "--from-literal=color=red")
    admin.open(f"/resources/configmaps/{namespace}/settings?tab=yaml")
    replace_line(page, "color: red", "color: green")

    page.evaluate("window.lostSocket = lastSocket; lastSocket.close()")
    run("label", "configmap/settings", "after=reconnect")
    admin.shows("This object has changed", "color: green")
    assert page.evaluate("lastSocket !== lostSocket")

    page.get_by_role("tab", name="Describe").click()
    confirm(dialog, "Keep editing")
    nodes = page.get_by_role("navigation", name="Sections").get_by_role("link", name="Nodes")
    nodes.click()
    confirm(dialog, "Keep editing")
    assert page.url.endswith("settings?tab=yaml")
    assert page.evaluate("!dispatchEvent(new Event('beforeunload', {cancelable: true}))")

    run("delete", "configmap/settings")
    admin.shows("was deleted while you were editing", "color: green")
    nodes.click()
    confirm(dialog, "Discard")
    expect(page.get_by_role("heading", name="Nodes")).to_be_visible()


def test_create_a_secret_whose_values_stay_hidden(admin, run, namespace):
    page, encoded = admin.page, "aHVudGVyMg=="
    admin.open(f"/resources/secrets?ns={namespace}")
    page.get_by_role("link", name="Create").click()
    replace_line(page, "key: value", "password: hunter2")
    admin.inspect("create")
    dialog = open_dialog(page, "Review")
    expect(dialog.get_by_label("Plan")).to_contain_text("secret/example created")
    admin.inspect("create-review")
    assert "example" not in run("get", "secrets")
    confirm(dialog, "Create")
    assert stored(run, "secret/example")["data"] == {"password": encoded}

    page.get_by_role("main").get_by_role("link", name="example").click()
    tabs = {"Overview": "password", "History": "created", "Describe": "7 bytes", "YAML": "hidden"}
    for tab, text in tabs.items():
        page.get_by_role("tab", name=tab).click()
        admin.shows(text)
        assert encoded not in page.content() and "hunter2" not in page.content()
    admin.inspect("secret")
    button(page, "Show the values").click()
    expect(editor_of(page)).to_contain_text(encoded)


def test_a_viewer_is_offered_no_action(lab, viewer):
    page = viewer.page
    pod = lab.holdfast("get", "pods", "-n", "shop", "-l", "app=customers", "-o", "name").split()[0]
    for path in (
        "applications/deployments.apps/shop/customers",
        f"resources/pods/shop/{pod.partition('/')[2]}",
    ):
        viewer.open(f"/{path}?tab=yaml")
        expect(page.get_by_role("heading", name=path.split("/")[-1], exact=True)).to_be_visible()
        # The text appears only when the user's rights are known.
        expect(page.get_by_role("region", name="YAML")).to_be_visible()
        expect(editor_of(page)).to_have_count(0)
        expect(page.locator(".page-header").get_by_role("button")).to_have_count(0)
        expect(page.get_by_role("tab", name="Terminal")).to_have_count(0)
    viewer.open("/applications")
    expect(page.get_by_role("table", name="Applications")).to_be_visible()
    expect(page.get_by_role("link", name="Create", exact=True)).to_have_count(0)
