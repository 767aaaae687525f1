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
from tests.support.alert_sinks import LoopbackProxy

pytestmark = pytest.mark.timeout(120)
HOST_POD = """
apiVersion: v1
kind: Pod
metadata: {name: root}
spec: {containers: [{name: a, image: a}], volumes: [{name: a, hostPath: {path: /}}]}
"""
HOST_TASK = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: task}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: a, image: a}]
          volumes: [{name: a, hostPath: {path: /}}]
"""
DEPLOYER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: deployer}
rules: [{apiGroups: [apps], resources: [deployments], verbs: [patch]}]
"""
DENY_ALL = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: none}
spec: {podSelector: {}, policyTypes: [Ingress]}
"""


@pytest.fixture(scope="module", autouse=True)
def _no_policies_left(local_cluster):
    yield
    local_cluster.run("delete", "networkpolicies", "--all", "--all-namespaces")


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


def printed_command(text, start):
    """Return the arguments of the quoted command that begins with `start`."""
    return next(part for part in text.split("`") if part.startswith(start)).split()[1:]


def test_an_existing_namespace_gets_the_level_baseline(local_cluster, files):
    team = local_cluster.inside("plain-shop")
    team.run("create", "deployment", "web", "--image=web")
    user, output = add(local_cluster, files, "ben", team.namespace)
    assert "now has the Pod Security level baseline" in output
    assert "baseline" in user.refused("create", "-n", team.namespace, "-f", "-", stdin=HOST_POD)
    assert "can connect to deployment/web" in output
    assert not team.run("get", "networkpolicies", "-o=name")


def test_a_namespace_that_gives_root_is_refused(local_cluster, files):
    team = local_cluster.inside("root-shop")
    team.run("create", "-f", "-", stdin=HOST_TASK)
    account = f"--serviceaccount={team.namespace}:default"
    team.run("create", "clusterrolebinding", "root-shop", "--clusterrole=edit", account)
    team.run("create", "-f", "-", stdin=DEPLOYER)
    for role in ("edit", "deployer"):
        error = team.refused("user", "add", "cal", "-n", team.namespace, f"--role={role}")
        assert "cronjob/task (hostPath volumes), serviceaccount/default (edit in all" in error
    assert "cal" not in team.run("user", "list")
    team.run("user", "add", "cal", "-n", team.namespace, "--role=view")
    assert "pod-security" not in team.run("get", "namespace", team.namespace, "-o=yaml")
    team.run(*printed_command(error, "holdfast label"))
    assert "could become root" in add(local_cluster, files, "cal", team.namespace)[1]
    team.run("delete", "clusterrolebinding", "root-shop")


def test_check_prints_the_commands_that_close_an_older_namespace(local_cluster, files):
    def report():
        lines = local_cluster.attempt("check").out.splitlines()
        return "\n".join(line for line in lines if team.namespace in line)

    add(local_cluster, files, "hal", "hal-shop")
    team = local_cluster.inside("old-shop")
    team.run("create", "rolebinding", "ida", "--clusterrole=edit", "--user=ida")
    team.run("create", "deployment", "redis", "--image=redis")
    team.run("create", "-f", "-", stdin=HOST_POD)
    assert "which has pod/root (hostPath volumes)" in report()
    team.run("delete", "pod/root")
    found = report()
    assert "ida can become root" in found and "can connect to deployment/redis" in found
    for start in ("holdfast label", "holdfast user isolate"):
        team.run(*printed_command(found, start))
    assert "ida" not in report() and "can connect" not in report()


def test_teams_reach_each_other_only_where_they_open_a_port(local_cluster, files):
    def explain(source, destination):
        return local_cluster.run("why", "connection", source, f"{destination}:6379")

    for namespace, pods in (("one", ("redis", "web")), ("two", ("client",))):
        add(local_cluster, files, f"team-{namespace}", namespace)
        for pod in pods:
            local_cluster.run("run", pod, "--image=a", "-n", namespace)
        local_cluster.run("wait", "--for=condition=Ready", "pods", "--all", "-n", namespace)
    denial = explain("two/pod/client", "one/pod/redis")
    assert "denied by NetworkPolicy" in denial
    local_cluster.run("apply", "-n", "one", "-f", "-", stdin=denial[denial.index("\n---") :])
    for source in ("two/pod/client", "one/pod/web", "198.51.100.7"):
        assert "denied" not in explain(source, "one/pod/redis")
    assert "denied" in explain("two/pod/client", "one/pod/web")
    local_cluster.run("apply", "-n", "one", "-f", "-", stdin=DENY_ALL)
    for source in ("one/pod/web", "198.51.100.7"):
        assert "denied" in explain(source, "one/pod/redis")


@pytest.mark.parametrize(
    ("tier", "types", "field"),
    [("baseline", "Ingress", "holdfast.dev/tier]"), ("Baseline", "Egress", "spec.policyTypes")],
)
def test_a_wrong_tier_is_rejected(local_cluster, tier, types, field):
    text = DENY_ALL.replace("name: none", f"name: a, annotations: {{holdfast.dev/tier: {tier}}}")
    assert field in local_cluster.refused("create", "-f", "-", stdin=text.replace("Ingress", types))


def test_a_template_namespace_gets_no_policy_that_other_clusters_would_apply(local_cluster, files):
    metadata = {"name": "kit-templates", "labels": {"holdfast.dev/templates-for": "kit"}}
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
    local_cluster.run("create", "-f", "-", stdin=json.dumps(namespace))
    assert "networkpolicy" not in add(local_cluster, files, "kit", "kit-templates")[1]


def test_a_name_that_is_used_again_has_only_the_new_role(local_cluster, files):
    add(local_cluster, files, "jo", "jo-shop")
    local_cluster.run("delete", "serviceaccount", "jo", "-n", "kube-system")
    assert "were removed: edit in jo-shop" in add(local_cluster, files, "jo", "jo-blog")[1]
    assert "jo-shop" not in local_cluster.run("user", "list")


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
