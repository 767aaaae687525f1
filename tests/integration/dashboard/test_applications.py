"""The page of a Compose project with its forms, in a browser against a real cluster."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.conftest import ROLLOUT_S
from tests.integration.dashboard.tabs import click, row, submit
from tests.machines.light.browsers import browser_tab
from tests.support.cluster import HOLDFAST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PROJECT = """
name: wiki
x-code: &code
  image: localhost/holdfast-demo:1
  environment: {PASSWORD: hunter2}
  stop_grace_period: 1s
services:
  web:
    <<: *code
    restart: always
    command: [sh, -c, 'test -z "$$BROKEN" && exec httpd -f -p 8080']
    volumes: [uploads:/uploads]
    deploy: {update_config: {monitor: 2s}}
    x-holdfast: {hosts: [NAMESPACE.example], port: 8080, issuer: cluster-ca}
  worker: {<<: *code, restart: always, command: sleep 3600}
  nightly: {<<: *code, command: echo sessions cleared, x-holdfast: {schedule: "0 3 1 1 *"}}
volumes: {uploads: }
"""


@pytest.fixture
def wiki(lab, request):
    """Deploy the project in a namespace of its own, and return that namespace."""
    namespace = request.node.name.split("_")[2]
    lab.holdfast("create", "namespace", namespace)
    project = PROJECT.replace("NAMESPACE", namespace)
    lab.run(HOLDFAST, "deploy", "-n", namespace, "-f", "-", stdin=project, timeout_s=ROLLOUT_S)
    yield namespace
    lab.holdfast("delete", "namespace", namespace, "--wait=false")


def await_release(tab, number, status):
    tab.page.get_by_role("tab", name="Releases").click()
    release = row(tab, "Releases", re.compile(f"^Release {number}"))
    expect(release).to_contain_text(status, timeout=ROLLOUT_S * 1000)


def test_the_releases_variables_and_hosts_of_an_application(admin, wiki):
    page = admin.page
    admin.open(f"/applications?ns={wiki}")
    expect(row(admin, "Applications", f"in {wiki}")).to_have_text(
        [re.compile(f"wiki.*Compose project in {wiki}.*Healthy.*3 services", re.DOTALL)]
    )
    admin.inspect("project-list")
    row(admin, "Applications", "wiki").click()
    admin.shows("Scheduled task", "Worker", f"https://{wiki}.example/", "mounted by web", "% full")
    expect(row(admin, "Machines", "wiki-uploads")).to_contain_text("down until it returns")
    admin.shows(f"holdfast app replicate -a wiki -n {wiki}")

    click(page, "Add a host")
    page.get_by_label("Host name").fill("shop.example")
    click(page.get_by_role("dialog"), "Add")
    expect(page.get_by_label("Host name")).to_have_accessible_description(re.compile("belongs to"))
    page.get_by_label("Host name").fill(f"www.{wiki}.example")
    page.get_by_label("Redirect it").check()
    admin.inspect("project-add-host")
    submit(page, "Add")
    admin.shows(f"Redirects to https://{wiki}.example")
    admin.inspect("project")
    await_release(admin, 2, "Succeeded")

    page.get_by_role("tab", name="Variables").click()
    click(page, "Set variables")
    page.get_by_role("dialog").get_by_label("Variables", exact=True).fill("GREETING='<b>hello</b>'")
    submit(page, "Set and release")
    expect(page.get_by_role("region", name="Release in progress")).to_contain_text("set GREETING")
    expect(row(admin, "Variables", "GREETING")).not_to_contain_text("hello")
    click(row(admin, "Variables", "GREETING"), "Show GREETING")
    admin.shows("<b>hello</b>")
    expect(page.get_by_role("main")).not_to_contain_text("hunter2")
    admin.inspect("project-variables")
    await_release(admin, 3, "Succeeded")

    page.get_by_role("tab", name="Variables").click()
    click(page, "Set variables")
    page.get_by_role("dialog").get_by_label("Variables", exact=True).fill("BROKEN=1")
    submit(page, "Set and release")
    await_release(admin, 4, "Failed")
    admin.shows("Release 4 has failed")
    admin.inspect("project-releases")

    admin.open(f"/applications/deployments.apps/{wiki}/worker")
    click(page, "Undo")
    expect(page.get_by_role("dialog")).to_contain_text("only one part of the application wiki")
    page.get_by_role("link", name="Undo a release of the whole application").click()
    expect(page.get_by_role("radio", name="Release 2")).to_be_checked()
    page.get_by_role("radio", name="Release 1").check()
    page.get_by_label("Variables that have changed since").select_option("Restore")
    admin.inspect("project-undo")
    submit(page, "Return to release 1")
    await_release(admin, 5, "Succeeded")
    page.get_by_role("tab", name="Variables").click()
    admin.shows("PASSWORD")
    expect(row(admin, "Variables", "GREETING")).to_have_count(0)


def test_the_commands_the_viewer_and_the_removal_of_an_application(lab, browser, admin, wiki):
    page, address = admin.page, f"/applications/projects/{wiki}/wiki"
    lab.holdfast("user", "add", f"{wiki}-viewer", "--role=view", "--file=-", "-n", wiki)
    token = lab.holdfast("create", "token", "-n", "kube-system", f"{wiki}-viewer").strip()
    with browser_tab(browser) as viewer:
        viewer.sign_in(token)
        viewer.open(address)
        viewer.shows("Healthy", "Scheduled task", f"https://{wiki}.example/", "you may not read")
        expect(viewer.page.get_by_role("tab")).to_have_text(["Overview", "Releases"])
        expect(viewer.page.get_by_role("main").get_by_role("button")).to_have_count(0)
        viewer.inspect("project-viewer")
        viewer.page.get_by_role("link", name="worker").click()
        expect(viewer.page.get_by_role("heading", name="worker")).to_be_visible()

    admin.open(address)
    click(page, "Run now: nightly")
    submit(page, "Run now")
    admin.shows("sessions cleared", "Complete")
    click(page, "Run")
    page.get_by_label("Command", exact=True).fill("sh -c 'echo is-$PASSWORD; exit 3'")
    admin.inspect("project-run")
    submit(page, "Run")
    admin.shows("is-hunter2", "Failed")
    admin.inspect("project-output")

    click(page, "Run")
    submit(page, "Open a shell")
    admin.shows("Connected")
    page.locator(".xterm-screen").click()
    page.keyboard.type("echo in-$PASSWORD $(ls -d /uploads)\n")
    expect(page.locator(".xterm-rows")).to_contain_text("in-hunter2 /uploads")
    admin.inspect("project-shell")
    page.get_by_role("link", name="Back", exact=True).click()
    page.get_by_role("link", name="Shell").click()
    admin.shows("Connected")
    click(page, "End now")
    admin.shows("Services")
    running = ("get", "pods", "-n", wiki, "--field-selector=status.phase=Running", "-oname")
    until(lambda: "-run-" not in lab.holdfast(*running), "the shell's pod is gone")

    admin.open(f"/applications/deployments.apps/{wiki}/worker")
    click(page, "Delete")
    page.get_by_role("link", name="Remove the whole application").click()
    expect(page.get_by_role("dialog").get_by_role("button", name="Remove")).to_be_disabled()
    page.get_by_label("Type wiki to confirm").fill("wiki")
    submit(page, "Remove")
    admin.open(f"/applications?ns={wiki}")
    row(admin, "Applications", "only volumes").click()
    admin.shows("No services", "not mounted")
    click(page, "Remove")
    page.get_by_label("Also delete the volumes").check()
    page.get_by_label("Type wiki to confirm").fill("wiki")
    admin.inspect("project-remove")
    submit(page, "Remove with all data")
    admin.shows("No applications yet")
