"""Test `holdfast user`, and that any kubeconfig acts as the user whom kubectl would be."""

import dataclasses
import json
import os
import subprocess
import sys

import pytest
import yaml

from holdfast.api import kubeconfig
from holdfast.cli import help_sections, main
from tests.alert_sinks import LoopbackProxy

pytestmark = pytest.mark.timeout(120)
HOST_POD = """
apiVersion: v1
kind: Pod
metadata: {name: root}
spec: {containers: [{name: a, image: a}], volumes: [{name: a, hostPath: {path: /}}]}
"""


def add(admin, files, name, namespace):
    result = admin.attempt("user", "add", name, "-n", namespace)
    assert result.code == 0, result.err
    return dataclasses.replace(admin, kubeconfig=files / f"{name}.kubeconfig"), result.err


def test_a_user_works_in_one_namespace_until_removed(local_cluster, files):
    ada, _ = add(local_cluster, files, "ada", "ada-shop")
    assert ada.kubeconfig.stat().st_mode & 0o777 == 0o600
    ada.run("create", "configmap", "note")
    assert "forbidden" in ada.refused("get", "secrets", "-n", "kube-system")
    assert "baseline" in ada.refused("create", "-f", "-", stdin=HOST_POD)
    assert "forbidden" in ada.refused("user", "add", "eve", "-n", "ada-shop")
    assert "edit in ada-shop" in local_cluster.run("user", "list")
    subjects = "--serviceaccount=kube-system:ada", "--user=bob"
    local_cluster.run("create", "rolebinding", "shared", "--clusterrole=view", *subjects)
    assert local_cluster.run("user", "remove", "ada") == "user ada removed\n"
    assert (
        local_cluster.run("get", "rolebinding/shared", "-o=jsonpath={.subjects[*].name}") == "bob"
    )
    assert "there is no user" in local_cluster.refused("user", "remove", "ada")
    local_cluster.run("user", "add", "ada", "-n", "ada-shop", "--file=-")
    ada.refused("get", "configmaps")


def test_the_printed_cure_closes_an_existing_namespace(local_cluster, files):
    local_cluster.run("create", "namespace", "open-shop")
    user, warning = add(local_cluster, files, "ben", "open-shop")
    cure = warning.partition("run: holdfast ")[2].splitlines()[0]
    assert "ben can become root" in local_cluster.attempt("check").out
    user.run("create", "--dry-run=server", "-f", "-", stdin=HOST_POD)
    local_cluster.run(*cure.split())
    assert "baseline" in user.refused("create", "-f", "-", stdin=HOST_POD)
    assert "ben can become root" not in local_cluster.attempt("check").out


def test_mistakes_create_nothing(local_cluster, files):
    for arguments, error in (
        (["default"], "belongs to a service account"),
        (["cy", "--role=editor"], '"editor" not found'),
        (["cy", f"--file={local_cluster.kubeconfig}"], "is not cy's kubeconfig"),
        (["cy", "--file=absent/cy"], "cannot write"),
    ):
        assert error in local_cluster.refused("user", "add", *arguments, "-n", "never")
    local_cluster.refused("get", "namespace", "never")
    assert not list(files.iterdir())
    assert "check the spelling" in local_cluster.refused("certificate", "revoke", "holdfast-admn")


def test_revoking_certificates_does_not_pass_for_removing_a_user(local_cluster, files):
    user, _ = add(local_cluster, files, "gil", "gil-shop")
    advice = local_cluster.refused("certificate", "revoke", "gil").split("`")[1]
    local_cluster.run(*advice.split()[1:])
    assert "no longer valid" in user.refused("get", "pods")


def test_a_kubeconfig_never_falls_back_to_the_administrator(local_cluster, files):
    token = kubeconfig.load((add(local_cluster, files, "di", "di-shop")[0].kubeconfig,)).token
    tree = yaml.safe_load(local_cluster.kubeconfig.read_text())
    certificate = tree["users"][0]["user"]
    (files / "token").write_text(f"{token}\r\n", "utf-16")
    (files / "credential").write_text(json.dumps({"status": {"token": token}}))
    plugin = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "command": "cat",
        "args": ["credential"],
    }
    for user, flags, expected in (
        (certificate | {"token": token}, [], "both a certificate and a token"),
        (certificate | {"tokenFile": "token"}, [], "both a certificate and a token"),
        (certificate | {"username": "di"}, [], "username is not supported"),
        (certificate | {"as": "ed", "as-groups": ["guests"]}, [], "guests"),
        (certificate, [f"--token={token}"], "kube-system:di"),
        (certificate, ["--token="], "must not be empty"),
        ({"tokenFile": "token"}, [], "kube-system:di"),
        ({"exec": plugin}, [], "kube-system:di"),
        ({"exec": plugin | {"command": "false"}}, [], "failed with exit code 1"),
        ({"exec": plugin | {"command": "true"}}, [], "prints an ExecCredential"),
    ):
        tree["users"][0]["user"] = user
        (files / "config").write_text(json.dumps(tree))
        result = local_cluster.attempt("auth", "whoami", "--kubeconfig=config", *flags)
        assert expected in result.out + result.err
        assert "system:masters" not in result.out


def test_a_kubeconfig_from_an_address_a_ca_and_a_token(local_cluster, files):
    endpoint = kubeconfig.load((add(local_cluster, files, "fay", "fay-shop")[0].kubeconfig,))
    (files / "ca.crt").write_bytes(endpoint.ca_pem)
    new = dataclasses.replace(local_cluster, kubeconfig=files / "new")
    server = f"--server=https://127.0.0.1:{new.port - 1}"
    new.run(
        "config", "set-cluster", "team", server, "--certificate-authority=ca.crt", "--embed-certs"
    )
    new.run("config", "set-credentials", "fay", "--token=-", stdin=endpoint.token)
    new.run("config", "set-context", "team", "--cluster=team", "--user=fay", "-n", "fay-shop")
    new.run("config", "use-context", "team")
    new.run("create", "ingress", "web", "--rule=fay.test/*=web:http,tls=cert", "--dry-run=server")
    assert "cannot reach" in new.refused("get", "pods", "--server=https://127.0.0.1:port")


def with_cluster_fields(cluster, path, fields):
    tree = yaml.safe_load(cluster.kubeconfig.read_text())
    tree["clusters"][0]["cluster"] |= fields
    path.write_text(json.dumps(tree))
    return dataclasses.replace(cluster, kubeconfig=path)


def test_a_kubeconfig_with_a_proxy(local_cluster, files):
    port = local_cluster.port
    with LoopbackProxy() as proxy:
        fields = {"proxy-url": proxy.url, "extensions": []}
        user = with_cluster_fields(local_cluster, files / "proxied", fields)
        assert "kube-system" in user.run("get", "namespaces")
        assert set(proxy.requests) == {f"CONNECT 127.0.0.1:{each}" for each in (port - 1, port)}
    for url in (
        f"http://ann:s3cret@{proxy.address}",
        "ftp://ann:s3cret@127.0.0.1",
        "http://127.0.0.1:s3cret",
    ):
        user = with_cluster_fields(local_cluster, files / "proxied", {"proxy-url": url})
        error = user.refused("get", "namespaces")
        assert "proxy-url" in error
        assert "s3cret" not in error


@pytest.mark.parametrize("fields", [{}, {"extensions": []}])
def test_a_kubeconfig_with_a_server_name(local_cluster, files, fields):
    def named(name):
        return with_cluster_fields(local_cluster, files / name, fields | {"tls-server-name": name})

    assert "kube-system" in named("localhost").run("get", "namespaces")
    assert "certificate" in named("other.test").refused("get", "namespaces")


def test_the_client_needs_no_call_that_only_linux_has(local_cluster):
    script = """
import os, sys
for name in "memfd_create MFD_CLOEXEC pidfd_open sched_getaffinity O_TMPFILE O_PATH".split():
    delattr(os, name)
    os.__all__.remove(name)
from holdfast.cli import main
for name in main.all_commands():
    main.cli.get_command(None, name)
main.cli.main(["get", "nodes"])
"""
    subprocess.run(
        [sys.executable, "-c", script], env=os.environ | local_cluster.environment, check=True
    )


def test_help_lists_each_command_once_under_a_task():
    commands = main.cli.list_commands(None)
    sections = help_sections.group(commands)
    assert sorted(name for names in sections.values() for name in names) == commands
    assert sections[help_sections.OTHER] == ["completion", "version"]
