"""Test that the commands which health rules and checks print exist, and run some of them (I17)."""

from __future__ import annotations

import ast
import json
import re
import shlex
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import click
import pytest

from holdfast.api.features.machines.machines import NODE
from holdfast.cli.main import cli
from tests.cli.advice import cure
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.waiting import until

ROOT = Path(__file__).parents[3]
VALUE = "VALUE"
"""Stands for a part of a command that is computed."""
ADVISERS = re.compile(r"RecoveryStep|Diagnosis\b|HealthProblem|CheckResult|FixStep")
BROKEN = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: shop-web}}
spec: {containers: [{name: main, image: app, ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: port}
spec: {selector: {app: shop-web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: typo}
spec: {selector: {app: shop-wbe}, ports: [{port: 8080}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: rare}
spec:
  schedule: "@every 87600h"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: advice}
webhooks:
  - name: advice.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: gone, name: gone}}
    objectSelector: {matchLabels: {test: advice}}
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}]
"""


def text_of(node: ast.AST) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(map(text_of, node.values))
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else VALUE


def commands_in(node: ast.AST) -> Iterator[str]:
    """Yield the strings that are commands, the commands that strings quote, and `shell_line`s."""
    if isinstance(node, ast.Constant | ast.JoinedStr):
        yield from re.findall(r"(?:^|`)(?:sudo )?holdfast ([^`]+)", text_of(node))
    elif isinstance(node, ast.Call) and [*map(text_of, node.args[:1])] == ["holdfast"]:
        yield " ".join(map(text_of, node.args[1:]))
    else:
        for child in ast.iter_child_nodes(node):
            yield from commands_in(child)


def unknown_word(line: str) -> str:
    """Return the first subcommand or option that the command line does not have, or ""."""
    command, context, has_options = cli, click.Context(cli), False
    for word in line.partition(" -- ")[0].split():
        if word.startswith("-") and word != "-":
            known = {
                name for p in command.get_params(context) for name in p.opts + p.secondary_opts
            }
            has_options = True
            if word.partition("=")[0].removesuffix(VALUE) not in {*known, "--"}:
                return word
        elif isinstance(command, click.Group) and not has_options:
            if VALUE in word:
                break
            if (command := command.get_command(context, word)) is None:
                return word
    return ""


def test_unknown_words_are_found() -> None:
    lines = ("member remove a", "member erase a", "why --everything")
    assert [*map(unknown_word, lines)] == ["", "erase", "--everything"]


def test_advice_names_only_commands_and_options_that_exist() -> None:
    parts = ("api", "applications", "cli", "control", "system")
    paths = (path for part in parts for path in (ROOT / part).rglob("*.py"))
    lines = {
        line: path.relative_to(ROOT)
        for path in paths
        if ADVISERS.search(source := path.read_text())
        for line in commands_in(ast.parse(source))
    }
    assert len(lines) > 100
    assert not [f"{path}: {line}" for line, path in lines.items() if unknown_word(line)]


@pytest.mark.timeout(300)
def test_the_printed_steps_end_their_problems(local_cluster: HollowCluster) -> None:
    def steps() -> dict[str, list[list[str]]]:
        rows = json.loads(local_cluster.run("why", "-A", "-o", "json")).get("problems", ())
        return {
            row["object"]["name"]: [step["lines"] for step in row["problem"].get("steps", ())]
            for row in rows
            if row["object"].get("namespace") == local_cluster.namespace
            or row["object"]["name"] == "advice"
        }

    def run(lines: list[str]) -> None:
        for line in lines:
            local_cluster.run(*shlex.split(line)[1:])

    local_cluster.run("apply", "-f", "-", stdin=BROKEN)
    try:
        created = local_cluster.run(
            "get", "cronjob/rare", "-o", "jsonpath={.metadata.creationTimestamp}"
        )
        status = json.dumps({"status": {"lastScheduleTime": created.strip()}})
        local_cluster.run("patch", "cronjob/rare", "--subresource=status", "-p", status)
        until(lambda: "advice" in steps(), "the webhook is reported", 120, poll_s=2)
        proposed = steps()
        assert proposed.keys() == {"advice", "port", "rare", "typo"}
        for safest, *_ in proposed.values():
            run(safest)
        until(lambda: not steps(), "the problems end", poll_s=1)
        run(proposed["advice"][1])
    finally:
        local_cluster.run("delete", "-f", "-", "--ignore-not-found", stdin=BROKEN)


@pytest.fixture
def own_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    """Yield a cluster for a test whose Machine would disturb those that share one."""
    with hollow_cluster(tmp_path_factory.mktemp("advice")) as admin:
        yield admin


@pytest.mark.timeout(300)
def test_the_reboot_of_a_machine_that_stays_away_is_cancelled(own_cluster: HollowCluster) -> None:
    machine = "{apiVersion: holdfast.dev/v1, kind: Machine, metadata: {name: node-1}}"
    own_cluster.run("create", "-f", "-", stdin=machine)
    patch = partial(own_cluster.run, "patch", "machine/node-1", "--type=merge", "-p")
    patch(json.dumps({"spec": {"reboot": {"id": "1"}}}))
    reboot = {"id": "1", "phase": "Rebooting", "lastTransitionTime": "2020-01-01T00:00:00Z"}
    patch(json.dumps({"status": {"roles": [NODE], "reboot": reboot}}), "--subresource=status")
    own_cluster.eventually("SchedulingDisabled", "get", "nodes")
    cure(own_cluster, "RebootBlocked", "reboot --cancel")
    until(lambda: "SchedulingDisabled" not in own_cluster.run("get", "nodes"), "the uncordon")


def test_a_job_needs_an_image_or_a_cron_job(local_cluster: HollowCluster) -> None:
    for flags in ((), ("--from=pod/a",), ("--from=cronjob/a", "--image=a")):
        assert "--from" in local_cluster.refused("create", "job", "a", *flags, code=2)
    assert "not found" in local_cluster.refused("create", "job", "a", "--from=cronjob/none")
