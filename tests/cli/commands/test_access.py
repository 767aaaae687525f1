"""Test `token`, `certificate`, `config`, `cluster status`, `version` and `completion`.

The fixtures come from tests/cli/conftest.py. `shared_cluster` is the test cluster that all CLI
tests share. `files` is an empty working directory. A cluster's `refused` runs a command that must
fail, and returns the error message.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from click.shell_completion import BashComplete

from holdfast.cli.commands.completion import VARIABLE
from holdfast.cli.main import cli
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.waiting import until


def test_tokens_are_created_listed_and_revoked(shared_cluster: HollowCluster) -> None:
    token = shared_cluster.run(
        "token", "create", "--description=mine", "--ttl=1h", "--uses=2"
    ).strip()
    row = next(x for x in shared_cluster.run("token", "list").splitlines() if x.endswith("mine"))
    identifier = row.split()[0]
    assert identifier in token and " 2 " in row
    assert shared_cluster.run("token", "revoke", identifier) == f"token {identifier} revoked\n"
    assert identifier not in shared_cluster.run("token", "list")
    assert "--ttl" in shared_cluster.refused("token", "create", "--ttl=soon", code=2)


def test_all_tokens_are_revoked(shared_cluster: HollowCluster) -> None:
    for _ in range(2):
        shared_cluster.run("token", "create")
    assert shared_cluster.run("token", "revoke", "--all").count(" revoked\n") >= 2
    assert shared_cluster.run("token", "list").splitlines()[1:] == []
    assert shared_cluster.run("token", "revoke", "--all") == ""
    for arguments in ([], ["--all", "x"]):
        assert "exactly one" in shared_cluster.refused("token", "revoke", *arguments, code=2)


def test_certificates_are_revoked_by_name(shared_cluster: HollowCluster) -> None:
    out = shared_cluster.run("certificate", "revoke", "node/left-long-ago")
    assert out.endswith("left-long-ago revoked\n")
    assert "of ann revoked" in shared_cluster.run("certificate", "revoke", "ann")
    shared_cluster.run(
        "create", "-f", "-", stdin="{apiVersion: v1, kind: Node, metadata: {name: ghost}}"
    )
    assert "of system:node:ghost revoked" in shared_cluster.run("certificate", "revoke", "ghost")
    shared_cluster.run("delete", "node", "ghost")


def test_the_newest_certificates_can_be_kept(shared_cluster: HollowCluster) -> None:
    """The admin certificate is less than an hour old, like the cluster, so it stays valid."""
    shared_cluster.run("certificate", "revoke", "holdfast-admin", "--older-than=1h")
    shared_cluster.run("get", "nodes")


def test_revoking_the_administrator_succeeds_and_renews_the_kubeconfig(tmp_path: Path) -> None:
    with hollow_cluster(tmp_path) as own:
        kubeconfig, stolen = tmp_path / "admin.kubeconfig", tmp_path / "stolen"
        shutil.copy(kubeconfig, stolen)
        assert "revoked" in own.run("certificate", "revoke", "holdfast-admin")
        until(lambda: kubeconfig.read_text() != stolen.read_text(), "the new kubeconfig")
        own.run("get", "nodes")
        assert "get a new kubeconfig" in own.refused("get", "nodes", "--kubeconfig", str(stolen))


def test_contexts(shared_cluster: HollowCluster, files: Path) -> None:
    copy = files / "config"
    shutil.copy(shared_cluster.kubeconfig, copy)
    flag = f"--kubeconfig={copy}"
    assert shared_cluster.run("config", "current-context", flag) == "holdfast\n"
    assert shared_cluster.run("config", "get-contexts", flag).splitlines()[1].split()[:2] == [
        "*",
        "holdfast",
    ]
    assert "Switched" in shared_cluster.run("config", "use-context", "holdfast", flag)
    assert 'there is no context "other"' in shared_cluster.refused(
        "config", "use-context", "other", flag
    )


def test_contexts_are_changed(shared_cluster: HollowCluster, files: Path) -> None:
    flag = f"--kubeconfig={shutil.copy(shared_cluster.kubeconfig, files / 'config')}"
    out = shared_cluster.run("config", "set-context", "--current", "--namespace=shop", flag)
    assert out == 'Context "holdfast" modified.\n'
    path = "jsonpath={..namespace}"
    assert shared_cluster.run("config", "view", "--minify", "-o", path, flag) == "shop"
    assert shared_cluster.run("get", "cm", flag) == ""
    created = shared_cluster.run("config", "set-context", "two", "--cluster=holdfast", "-n=b", flag)
    assert created == 'Context "two" created.\n'
    shared_cluster.run("config", "rename-context", "holdfast", "one", flag)
    assert shared_cluster.run("config", "current-context", flag) == "one\n"
    assert shared_cluster.run("config", "get-contexts", "-o=name", flag) == "one\ntwo\n"
    shared_cluster.run("config", "delete-context", "two", flag)
    assert "no context" in shared_cluster.refused("config", "delete-context", "two", flag)


def test_view_shows_no_key(shared_cluster: HollowCluster, files: Path) -> None:
    output = shared_cluster.run("config", "view")
    assert "client-key-data: DATA+OMITTED" in output
    assert "client-key-data: DATA+OMITTED" not in shared_cluster.run("config", "view", "--raw")


def test_status_and_version(shared_cluster: HollowCluster) -> None:
    status = shared_cluster.run("cluster", "status")
    assert "2 of 2 Ready" in status and "control-1" in status
    assert "Server Version: 0." in shared_cluster.run("version")
    assert "Server" not in shared_cluster.run("version", "--client")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_scripts(shared_cluster: HollowCluster, shell: str) -> None:
    assert "_HOLDFAST_COMPLETE" in shared_cluster.run("completion", shell)


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("desc", "describe"),
        ("get deplo", "deployments"),
        ("get node node-", "node-1"),
        ("describe node/node-", "node/node-0"),
        ("drain node-", "node-0"),
        ("get pods -n kube-s", "kube-system"),
        ("get pods --context hold", "holdfast"),
        ("explain stat", "statefulsets"),
        ("rollout st", "status"),
    ],
)
def test_completion_offers_commands_kinds_and_names(
    shared_cluster: HollowCluster, monkeypatch: pytest.MonkeyPatch, line: str, offered: str
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(shared_cluster.kubeconfig))
    *before, word = line.split(" ")
    completions = BashComplete(cli, {}, "holdfast", VARIABLE).get_completions(before, word)
    assert offered in [item.value for item in completions]


def test_completion_is_silent_without_a_cluster(
    files: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(files / "none"))
    completion = BashComplete(cli, {}, "holdfast", VARIABLE)
    assert completion.get_completions(["get", "pods"], "") == []
    assert completion.get_completions(["get", "poods"], "") == []
    assert capsys.readouterr() == ("", "")


def test_cli_answers_a_bash_completion_request(shared_cluster: HollowCluster) -> None:
    environment = {VARIABLE: "bash_complete", "COMP_WORDS": "holdfast desc", "COMP_CWORD": "1"}
    result = subprocess.run(
        [sys.executable, "-m", "holdfast.cli.main"],
        env={**shared_cluster.environment, **environment},
        capture_output=True,
        text=True,
    )
    assert (result.stdout, result.stderr) == ("plain,describe\n", "")
