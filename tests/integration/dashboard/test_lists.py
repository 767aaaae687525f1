"""Test the dashboard's lists and logs: windows, search, keys, and text that looks like HTML."""

from __future__ import annotations

import json
import re

import pytest
from playwright.sync_api import expect

from tests.machines.light.browsers import BrowserTab
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

MARKUP = "<img src=x onerror=alert(1)>"
COUPONS = 400


def apply(lab: Cluster, namespace: str, *objects: object) -> None:
    """Create some objects, and their namespace if it is missing."""
    objects = ({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, *objects)
    lab.holdfast(
        "apply", "-n", namespace, "-f", "-", stdin="\n---\n".join(map(json.dumps, objects))
    )


def pod(name: str, script: str, **metadata: object) -> object:
    container = {
        "name": "main",
        "image": "localhost/holdfast-demo:1",
        "command": ["sh", "-c", script],
    }
    spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, **metadata}, "spec": spec}


def test_a_long_list_of_custom_resources_is_windowed(lab: Cluster, admin: BrowserTab) -> None:
    head = {"apiVersion": "shop.example/v1", "kind": "Coupon", "spec": {"discount": "5%"}}
    names = [f"coupon-{number:03}" for number in range(COUPONS)]
    apply(lab, "coupons", *({**head, "metadata": {"name": name}} for name in names))
    admin.open("/resources/coupons.shop.example?ns=coupons")
    admin.shows(names[0], "Discount")
    links = admin.page.get_by_role("table").get_by_role("link")
    admin.page.locator(".table-scroll").evaluate("list => list.scrollTo(0, list.scrollHeight)")
    expect(links.last).to_have_text(names[-1])
    expect(links.last).to_be_in_viewport()
    assert links.count() < COUPONS / 2

    for _ in ("ascending", "descending"):
        admin.page.get_by_role("button", name="Name", exact=True).click()
    expect(links.first).to_have_text(names[-1])
    admin.page.get_by_role("searchbox").fill("coupon-12")
    expect(links).to_have_text(names[129:119:-1])
    admin.page.reload()
    expect(links).to_have_text(names[129:119:-1])
    lab.holdfast("delete", "-n", "coupons", "coupon", names[129])
    expect(links).to_have_text(names[128:119:-1])
    admin.inspect("admin-custom-resources")


def test_the_keyboard_reaches_an_object(viewer: BrowserTab) -> None:
    page, keyboard = viewer.page, viewer.page.keyboard
    expect(page.get_by_role("navigation", name="Sections")).to_contain_text("Services")
    keyboard.press("?")
    expect(page.get_by_role("dialog")).to_contain_text("Next item")
    viewer.inspect("viewer-help")
    keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)

    keyboard.press("Control+k")
    expect(page.get_by_role("combobox", name="Go to")).to_be_focused()
    keyboard.type("check")
    expect(page.get_by_role("listbox")).to_contain_text("Deployment in shop")
    viewer.inspect("viewer-palette")
    page.get_by_role("combobox", name="Go to").fill("svc")
    keyboard.press("Enter")
    viewer.shows("ClusterIP")
    keyboard.press("/")
    keyboard.type("b")
    expect(page.get_by_role("table").get_by_role("link")).to_have_text(["db", "web"])
    for key in ("Escape", "j", "j", "k", "Enter"):
        keyboard.press(key)
    viewer.shows("app=db")


def test_the_chosen_theme_is_kept(viewer: BrowserTab) -> None:
    viewer.page.get_by_role("button", name="Use the dark theme").click()
    viewer.page.reload()
    expect(viewer.page.locator("html")).to_have_attribute("data-theme", "dark")


def test_markup_stays_text(lab: Cluster, admin: BrowserTab) -> None:
    annotations = {"note": f"{MARKUP} javascript:alert(1) https://docs.example/runbook"}
    role = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "Role",
        "metadata": {"name": MARKUP},
    }
    apply(
        lab, "markup", pod("printer", f"echo '{MARKUP}'; sleep 999", annotations=annotations), role
    )
    for fragment in (
        "/resources/pods/markup/printer?tab=logs",
        "/resources/roles?ns=markup",
        "/changes?ns=markup",
        "/resources/pods/markup/printer",
    ):
        admin.open(fragment)
        admin.shows(MARKUP)
        expect(admin.page.locator("main img")).to_have_count(0)
    expect(admin.page.locator("main a:not([href^='#'])")).to_have_text(
        ["https://docs.example/runbook"]
    )


def test_logs_are_bounded_searched_and_outlive_their_pod(lab: Cluster, admin: BrowserTab) -> None:
    apply(lab, "counting")
    admin.open("/logs?ns=counting")
    admin.shows("No log lines")
    apply(lab, "counting", pod("counter", "seq 12000 | sed 's,.*,line &.,'; sleep 999"))
    lines = admin.page.locator(".log-line")
    expect(lines.last).to_contain_text("line 12000.")
    expect(lines.last).to_be_in_viewport()
    admin.shows("The last 5,000 lines")
    assert lines.count() < 200

    lab.holdfast("delete", "-n", "counting", "pod", "counter")
    admin.page.get_by_role("searchbox").fill("LINE 17.")
    expect(lines).to_have_text([re.compile(r"counterline 17\.$")])
    admin.inspect("admin-logs-search")


def test_colored_log_text_is_found_as_it_is_shown(lab: Cluster, admin: BrowserTab) -> None:
    script = r"printf '\033[31mERROR\033[0m: disk full\nINFO: disk\n'; sleep 999"
    apply(lab, "colors", pod("painter", script))
    admin.open("/logs?ns=colors")
    admin.shows("INFO: disk")
    admin.page.get_by_role("searchbox").fill("error: disk")
    expect(admin.page.locator(".log-line")).to_have_text([re.compile("painterERROR: disk full$")])
