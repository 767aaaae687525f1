"""The deleted volumes below the list of claims."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import expect

from holdfast.api.objects.storage import deleted
from tests.integration.dashboard.tabs import row, tab_of, threaded
from tests.machines.light.browsers import chromium
from tests.support import hollow_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
NAME = "pvc-6f1c0a52-93be-4c41-8a57-0d6c1b7e2f90"


@threaded
def test_the_list_of_claims_shows_the_way_back(tmp_path):
    record = deleted.DeletionRecord(NAME, 1_800_000_000, "shop", "u", "data", "1Gi", "", "", "")
    metadata = {"name": "a", "annotations": {deleted.ANNOTATION: deleted.encode([record])}}
    with hollow_cluster.hollow_cluster(tmp_path) as cluster:
        node = {"apiVersion": "v1", "kind": "Node", "metadata": metadata}
        cluster.run("create", "-f", "-", stdin=json.dumps(node))
        with chromium() as browser, tab_of(browser, cluster) as admin:
            admin.open("/resources/persistentvolumeclaims")
            found = row(admin, "Deleted volumes", "shop/data")
            expect(found).to_contain_text(f"holdfast volume adopt {NAME} -n shop")
            expect(found).to_contain_text("2027-01-22")
            admin.inspect("deleted-volumes")
