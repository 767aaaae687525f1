"""The page Storage, in a cluster whose nodes never prepare their disks."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import expect

from holdfast.api.features.storagepool.pools import NODE_FEATURE
from tests.integration.dashboard.tabs import in_thread, row, tab_of, threaded
from tests.machines.light.browsers import chromium
from tests.support import hollow_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@threaded
def test_the_page_follows_a_new_pool(tmp_path):
    status = json.dumps({"status": {"declaredFeatures": [NODE_FEATURE]}})
    with hollow_cluster.hollow_cluster(tmp_path) as cluster:
        for name in "abc":
            node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}
            cluster.run("create", "-f", "-", stdin=json.dumps(node))
            cluster.run("patch", "node", name, "--subresource=status", "-p", status)
        with chromium() as browser, tab_of(browser, cluster) as admin:
            admin.page.get_by_role("link", name="Storage", exact=True).click()
            admin.shows("Replicated volumes are off")
            in_thread(cluster.run, "storage", "enable", "--no-wait", "a=2Gi", "b=2Gi", "c=/dev/sdb")
            expect(row(admin, "Disks", "/dev/sdb")).to_contain_text("Preparing")
            admin.shows("the monitors are starting")
            admin.inspect("storage")
