"""`app set` stores values before the first deploy, and takes secrets without an argument."""

import json

import pytest

pytestmark = pytest.mark.timeout(240)

COMPOSE = """
name: shop
services:
  web:
    image: app:1
    scale: 0
    environment: {URL: "db://${PASSWORD:?}", MAIL: "${TOKEN:?}"}
"""


def test_a_clone_without_values_deploys_what_was_stored_and_staged(shared_cluster, files):
    cluster = shared_cluster.inside("stored-variables")
    (files / "compose.yaml").write_text(COMPOSE)
    (files / "key.pem").write_text("two\nlines\n")
    assert "no value for TOKEN" in cluster.refused("app", "set", "TOKEN", stdin="", code=2)
    secrets = "TOKEN", "--generate=PASSWORD", "--from-file=PEM=key.pem"
    assert "for the first deploy" in cluster.run("app", "set", *secrets, stdin="a$b\n")
    assert "only shop" in cluster.refused("app", "set", "-a", "shpo", "A=1")
    cluster.run("deploy")
    assert "PASSWORD already has a value" in cluster.refused("app", "set", "--generate=PASSWORD")
    cluster.run("app", "set", "--stage", "--generate=PASSWORD")
    password = cluster.run("app", "variables", "PASSWORD").strip()
    cluster.run("app", "set", "--apply")
    listed = json.loads(cluster.run("app", "variables", "--show-values", "-ojson"))["items"]
    assert {each["name"]: each["value"] for each in listed} == {
        "MAIL": "a$b",
        "PEM": "two\nlines\n",
        "URL": f"db://{password}",
    }
    assert len(password) == 64
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")
