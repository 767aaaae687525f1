"""The names and labels of both layouts, which stored objects have and which can never change."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.objects.application_labels import application_in
from holdfast.applications.model import layouts

PROJECT, SERVICE = "compose.holdfast.dev/project", "compose.holdfast.dev/service"


def test_the_names_of_a_site():
    site = layouts.of(ApplicationSpec(name="shop", layout="Site"))
    assert site.labels == {"app": "shop", "app.kubernetes.io/managed-by": "holdfast-deploy"}
    assert site.labels_of_pods("shop-worker") == {"app": "shop-worker"}
    assert (site.pod_selector, site.copy_labels) == ("app", {"holdfast.dev/site-copy": "shop"})
    assert site.variables_secret("shop-worker") == "shop-env"
    assert site.stored_secret == "shop.site-env"
    assert site.object_name("w" * 60) == "w" * 60


def test_the_names_of_a_project():
    project = layouts.of(ApplicationSpec(name="shop"))
    assert project.labels == project.copy_labels == {PROJECT: "shop"}
    assert project.labels_of_pods("my_db") == {PROJECT: "shop", SERVICE: "my_db"}
    assert project.pod_selector == f"{PROJECT}=shop"
    assert project.variables_secret("my_db") == "my-db-env"
    assert project.stored_secret == "shop.project-env"
    assert layouts.project("my_shop").stored_secret != layouts.project("my-shop").stored_secret


@pytest.mark.parametrize("layout", [layouts.site("shop"), layouts.project("shop")])
def test_the_labels_lead_back_to_the_layout(layout):
    assert application_in(layout.labels) == layout.owner
    assert layouts.of_owner(layout.owner) == layout
