"""A user with two namespaces and one kubeconfig deploys to staging, and promotes."""

import dataclasses
import json

import pytest

pytestmark = pytest.mark.timeout(240)
STAGING, PRODUCTION = "till-staging", "till"


def write(files):
    web = {"image": "web:${TAG:?}", "restart": "always", "scale": 0, "command": ["${MODE}"]}
    web["deploy"] = {"update_config": {"monitor": "1s"}}
    environments = {
        "staging": {"namespace": STAGING},
        "production": {"namespace": PRODUCTION, "services": {"web": {"user": "7"}}},
    }
    project = {"services": {"web": web}, "x-holdfast": {"environments": environments}}
    (files / "compose.yaml").write_text(json.dumps({"name": "till", **project}))


def test_a_user_promotes_only_between_their_own_namespaces(shared_cluster, files):
    def add(name, *flags):
        result = shared_cluster.attempt("user", "add", name, *flags)
        assert result.code == 0 and "keeps these roles" not in result.err, result.err
        return dataclasses.replace(shared_cluster, kubeconfig=files / f"{name}.kubeconfig")

    write(files)
    try:
        ada = add("till-ada", "-n", STAGING, "-n", PRODUCTION, "--context-name=near")
        bob = add("till-bob", "-n", PRODUCTION)
        (files / ".env").write_text("TAG=9\nMODE=laptop")
        ada.run("app", "set", "--to", "staging", "TAG=2", "MODE=test")
        ada.run("deploy", "--to", "staging", "--context=near")
        ada.run("app", "set", "--to", "production", "MODE=live")
        promote = "app", "promote", "--from", "staging", "--to", "production"
        assert f'from "{STAGING}" needs the role edit' in bob.refused(*promote)
        ada.run(*promote)
        (web,) = json.loads(ada.run("get", "application/till", "-n", PRODUCTION, "-ojson"))["spec"][
            "services"
        ]
        assert (web["image"], web["user"]) == ("web:2", "7")
        ada.run("app", "set", "--stage", "--to", "production", "TAG=1")
        result = ada.attempt(*promote)
        assert result.code == 1 and "production stores its own TAG" in result.err
        for user, own in ((ada, [PRODUCTION, STAGING]), (bob, [PRODUCTION])):
            listed = json.loads(user.run("app", "list", "-A", "-ojson"))["items"]
            assert [each["namespace"] for each in listed] == own
    finally:
        for name in ("till-ada", "till-bob"):
            shared_cluster.attempt("user", "remove", name)
        shared_cluster.attempt("delete", "namespace", STAGING, PRODUCTION, "--wait=false")
