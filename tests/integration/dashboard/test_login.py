"""Test signing in to the dashboard and out of it, and what follows a lost connection."""

from __future__ import annotations

import contextlib
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.machines.light.browsers import BrowserTab
from tests.support import hollow_cluster
from tests.support import issuer as issuers
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

CONNECTION_ERROR = re.compile("Failed to load resource|WebSocket connection")
RECORD_STATUSES = """() => {
    const status = document.querySelector("[role=status]");
    window.statuses = new Set();
    new MutationObserver(() => statuses.add(status.textContent))
        .observe(status, {childList: true, characterData: true, subtree: true});
}"""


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


def test_oidc_leads_back_to_the_requested_page(
    lab: Cluster, visitor: BrowserTab, tmp_path: Path
) -> None:
    # `holdfast up` has no OIDC flags, so this starts another control node where the browser runs.
    with lab.home.entered(), issuers.serving(tmp_path) as issuer:
        issuer.visitor = {"email": "ada@example.com"}
        (tmp_path / "oidc-ca.pem").write_text(issuer.ca)
        flags = [f"--oidc-issuer-url={issuer.url}", f"--oidc-client-id={issuers.CLIENT}"]
        flags += ["--oidc-username-claim=email", f"--oidc-ca-file={tmp_path}/oidc-ca.pem"]
        # The harness runs an event loop, and Playwright's already runs in this thread.
        with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as stack:
            other = thread.submit(
                stack.enter_context, hollow_cluster.hollow_cluster(tmp_path, *flags)
            ).result()
            address = f"https://127.0.0.1:{other.port - 1}/dashboard/#/resources"
            visitor.page.goto(address)
            visitor.page.get_by_role("button", name="Sign in with 127.0.0.1").click()
            visitor.shows("You may not list any kind here")
            expect(visitor.page.get_by_role("banner")).to_contain_text("ada@example.com")
            assert visitor.page.url == address
            visitor.page.close()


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
    admin.page.evaluate(RECORD_STATUSES)
    [pid] = lab.pids("holdfast.control")
    os.kill(pid, signal.SIGKILL)
    admin.page.wait_for_function("() => statuses.has('Reconnecting…')")
    logs = (HOLDFAST, "logs", "-n", "shop", "db-0")
    until(lambda: lab.attempt(*logs).returncode == 0, "the node has reconnected")
    lab.holdfast("create", "configmap", "-n", "staging", "after-restart")
    admin.shows("after-restart")
    expect(admin.page.get_by_role("status")).to_have_text("Live")
    admin.errors[:] = [error for error in admin.errors if not CONNECTION_ERROR.match(error)]
