"""Test signing in to the dashboard and out of it, and what follows a lost connection."""

from __future__ import annotations

import os
import signal

import pytest
from playwright.sync_api import expect

from tests.machines.light.browsers import BrowserTab
from tests.machines.light.clusters import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


def test_a_link_works_once_and_signing_out_ends_its_session(
    lab: Cluster, visitor: BrowserTab
) -> None:
    [link] = [word for word in lab.holdfast("dashboard", "-n", "shop").split() if "#/" in word]
    visitor.open(link.partition("#")[2])
    visitor.shows("Namespace shop")
    assert "code=" not in visitor.page.url
    token = visitor.page.evaluate("localStorage.getItem('holdfast.token')")
    with visitor.page.expect_response("**/api/logout"):
        visitor.page.get_by_role("button", name="Sign out").click()
    visitor.shows("Sign in to Holdfast")
    visitor.inspect("login")

    visitor.open(link.partition("#")[2])
    expect(visitor.page.get_by_role("alert")).to_be_visible()
    visitor.page.get_by_label("Bearer token").fill(token)
    visitor.page.keyboard.press("Enter")
    visitor.shows("This token is not valid")
    visitor.inspect("login-refused")


def test_a_shared_link_survives_the_login_and_a_revoked_token_ends_it(
    lab: Cluster, visitor: BrowserTab
) -> None:
    lab.holdfast("create", "serviceaccount", "guest")
    visitor.open("/resources?q=nothing")
    visitor.page.get_by_label("Bearer token").fill(lab.holdfast("create", "token", "guest").strip())
    visitor.page.keyboard.press("Enter")
    visitor.shows("Nothing here matches “nothing”")
    lab.holdfast("delete", "serviceaccount", "guest")
    visitor.shows("Your session has ended")


def test_an_answer_from_an_identity_provider_needs_a_login_from_this_tab(
    visitor: BrowserTab,
) -> None:
    visitor.open("/")
    visitor.page.goto(visitor.page.url.replace("#/", "?code=a&state=b"))
    visitor.shows("This login was not started in this tab")
    assert "code=" not in visitor.page.url


def test_a_page_resumes_after_the_control_node_restarts(lab: Cluster, admin: BrowserTab) -> None:
    admin.open("/resources/configmaps?ns=staging")
    admin.shows("kube-root-ca.crt")
    [pid] = lab.pids("holdfast.control")
    os.kill(pid, signal.SIGKILL)
    expect(admin.page.get_by_role("status")).to_contain_text("Reconnecting")
    admin.shows("kube-root-ca.crt")
    expect(admin.page.get_by_role("status")).to_contain_text("Live")
    lab.holdfast("create", "configmap", "-n", "staging", "after-restart")
    admin.shows("after-restart")
    admin.errors[:] = [error for error in admin.errors if "net::ERR_" not in error]
    admin.errors[:] = [error for error in admin.errors if "WebSocket connection" not in error]
