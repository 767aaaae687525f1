"""A failure is shown with its log and a way to correct it, against a real cluster."""

from __future__ import annotations

import itertools
import re

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.conftest import ROLLOUT_S
from tests.integration.dashboard.tabs import click, row, submit
from tests.support.cluster import HOLDFAST

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

IMAGE = "localhost/holdfast-demo:1"
PROJECT = f"""
name: jobs
services:
  worker:
    image: {IMAGE}
    restart: always
    stop_grace_period: 1s
    mem_limit: 64m
    command: [sh, -c, 'test -z "$$BROKEN" && exec sleep 3600; echo "no table $$BROKEN"; exit 7']
    deploy: {{update_config: {{monitor: 3s}}}}
"""
_numbers = itertools.count(1)


@pytest.fixture
def namespace(lab):
    name = f"failures-{next(_numbers)}"
    lab.holdfast("create", "namespace", name)
    yield name
    lab.holdfast("delete", "namespace", name, "--wait=false")


@pytest.fixture
def jobs(lab, admin, namespace):
    """Deploy the project, and return the administrator's tab with its page."""
    lab.run(HOLDFAST, "deploy", "-n", namespace, "-f", "-", stdin=PROJECT, timeout_s=ROLLOUT_S)
    admin.open(f"/applications/projects/{namespace}/jobs")
    return admin


def test_a_failed_command_shows_its_exit_code_and_its_log(lab, jobs, namespace):
    page = jobs.page
    for command, *texts in (
        ("nonsense", "could not be started", "nonsense"),
        ("false", "exit code 1", "has written nothing"),
        ("sh -c 'echo no such user; exit 3'", "exit code 3", "no such user"),
    ):
        click(page, "Run")
        page.get_by_label("Command", exact=True).fill(command)
        submit(page, "Run")
        jobs.shows(*texts)
        jobs.inspect(f"run-{command.split()[0]}")
    lab.holdfast("delete", "jobs", "--all", "-n", namespace)
    jobs.shows("exit code 3", "no such user")
    page.reload()
    jobs.shows("was deleted", "no such user")


def test_a_rolled_back_release_shows_its_log_and_undo_chooses_no_undone_one(lab, jobs, namespace):
    page, app = jobs.page, (HOLDFAST, "app")
    lab.run(*app, "set", "COLOR=red", "-n", namespace, timeout_s=ROLLOUT_S)
    lab.run(*app, "undo", "-n", namespace, timeout_s=ROLLOUT_S)
    assert lab.attempt(
        *app, "set", "BROKEN=orders", "-n", namespace, timeout_s=ROLLOUT_S
    ).returncode
    jobs.shows("Release 4 has failed", "exit code 7")
    expect(page.get_by_label("Last log lines")).to_contain_text("no table orders")
    jobs.inspect("release-failed")
    page.get_by_role("link", name="Log of release 4").click()
    expect(page.locator(".log-line").last).to_contain_text("no table orders")
    jobs.inspect("release-log")

    page.get_by_role("link", name="Back", exact=True).click()
    expect(row(jobs, "Releases", re.compile("^Release 2"))).to_contain_text("Undone")
    click(page, "Undo")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Undone by release 3")
    expect(dialog.get_by_role("radio", checked=True)).to_have_count(0)
    expect(dialog.get_by_role("button", name="Undo", exact=True)).to_be_disabled()
    jobs.inspect("undo-after-undo")


def test_a_memory_limit_has_a_unit(lab, jobs, namespace):
    page = jobs.page
    [pod] = lab.holdfast("get", "pods", "-n", namespace, "-oname").split()
    jobs.open(f"/resources/pods/{namespace}/{pod.partition('/')[2]}")
    expect(row(jobs, "Containers", "worker")).to_contain_text("memory 64 MiB")
    hungry = '[{"op": "replace", "path": "/spec/template/spec/containers/0/args", "value": '
    hungry += '["tail", "/dev/zero"]}]'
    lab.holdfast("annotate", "deployment/worker", "-n", namespace, "holdfast.dev/auto-rollback-")
    lab.holdfast("patch", "deployment/worker", "-n", namespace, "--type=json", "-p", hungry)
    jobs.open(f"/?ns={namespace}")
    expect(page.get_by_role("article")).to_contain_text("(now 64Mi)")


def test_a_wrong_image_and_a_wrong_port_are_corrected_in_a_form(admin, namespace):
    page, dialog = admin.page, admin.page.get_by_role("dialog")
    admin.open(f"/deploy?ns={namespace}")
    values = {
        "Image": "localhost/holdfast-dmeo:1",
        "Name": "blog",
        "Port": "81",
        "Replicas": "1",
        "Host name": f"{namespace}.example",
        "Environment": "GREETING=hello",
    }
    for label, value in values.items():
        page.get_by_label(label, exact=True).fill(value)
    page.get_by_label("HTTPS").select_option("")
    click(page, "Deploy")
    expect(page.get_by_role("alert")).to_contain_text("dmeo", timeout=ROLLOUT_S * 1000)

    page.get_by_label("Image", exact=True).fill(IMAGE)
    click(page, "Deploy")
    admin.shows("Release 1")

    click(page, "Edit")
    expect(dialog.get_by_label("Image")).to_have_value(IMAGE)
    dialog.get_by_label("Port").fill("http")
    click(dialog, "Release")
    expect(dialog.get_by_label("Port")).to_have_accessible_description(re.compile("whole number"))
    dialog.get_by_label("Port").fill("8080")
    admin.inspect("site-edit")
    submit(page, "Release")
    admin.shows("Healthy", "1 of 1", "release\u00a02")
    page.get_by_role("tab", name="Variables").click()
    admin.shows("GREETING")
