"""One real cluster with a browser, and one with hollow nodes, for the tests of the dashboard.

The real cluster runs examples/shop and objects.yaml. A test that changes something creates its
own objects, so that the tests can run in any order.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.integration.dashboard.tabs import in_thread
from tests.machines.light.browsers import BrowserTab, browser_tab, chromium
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

ROLLOUT_S = 360
_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def lab() -> Iterator[Cluster]:
    with cluster() as lab, node_address(lab):
        # Chromium cancels its requests when an address appears, as one would on each pod's link.
        lab.run("sh", "-c", "echo 1 > /proc/sys/net/ipv6/conf/default/addr_gen_mode || true")
        lab.holdfast("up", "--detach")
        lab.holdfast("annotate", "node", "--all", "holdfast.dev/cost=0.12$/h")
        lab.holdfast(
            "annotate", "namespace", "kube-system", "holdfast.dev/gateway-host-ports=80,443"
        )
        shop = ROOT / "examples/shop"
        lab.holdfast("create", "namespace", "shop")
        lab.holdfast("apply", "-n", "shop", "-f", f"{shop}/manifests")
        lab.holdfast("apply", "-n", "shop", "-f", f"{shop}/customers.yaml")
        lab.holdfast("apply", "-f", str(Path(__file__).with_name("objects.yaml")))
        status = (HOLDFAST, "rollout", "status", "-n", "shop")
        lab.run(*status, "deployment/checkout", timeout_s=ROLLOUT_S)
        # This change breaks the next release of checkout.
        change = '{"data": {"PAYMENTS_URL": "payments:8443"}}'
        lab.holdfast("patch", "-n", "shop", "configmap/checkout", "--as=dana", "-p", change)
        lab.run(*status, "deployment/customers", timeout_s=ROLLOUT_S)
        yield lab


@pytest.fixture(scope="session")
def hollow(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    """The cluster for tests that need no real container. They must be `threaded`."""
    starting = hollow_cluster(tmp_path_factory.mktemp("hollow"))
    # The cluster's processes end with the thread that started them.
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as stack:
        yield thread.submit(stack.enter_context, starting).result()


@pytest.fixture
def team(hollow: HollowCluster) -> Iterator[HollowCluster]:
    """The hollow cluster, in a namespace of the test's own."""
    inside: HollowCluster = in_thread(hollow.inside, f"team-{next(_numbers)}")
    yield inside
    in_thread(hollow.run, "delete", "namespace", inside.namespace, "--wait=false")


@pytest.fixture(scope="session")
def browser(lab: Cluster) -> Iterator[Browser]:
    with chromium(lab) as browser:
        yield browser


@pytest.fixture
def visitor(browser: Browser) -> Iterator[BrowserTab]:
    """A tab in which nobody has signed in."""
    with browser_tab(browser) as tab:
        yield tab


@pytest.fixture
def admin(lab: Cluster, visitor: BrowserTab) -> BrowserTab:
    """A tab of the cluster's administrator, who followed a login link."""
    [link] = [word for word in lab.holdfast("dashboard").split() if "#/login" in word]
    visitor.open(link.partition("#")[2])
    expect(visitor.page.get_by_role("heading", name="Overview")).to_be_visible()
    return visitor


@pytest.fixture
def viewer(lab: Cluster, browser: Browser) -> Iterator[BrowserTab]:
    """A tab of a user who has only the role `view`, in the namespace `shop`."""
    with browser_tab(browser) as tab:
        tab.sign_in(lab.holdfast("create", "token", "-n", "shop", "viewer").strip())
        yield tab
