"""Test `holdfast alerts` from the command line to a webhook, as an administrator and as a team."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.features.alerts import alerts
from tests.cli.advice import follow_advice
from tests.support.alert_sinks import TOKEN, WebhookSink, declare_receiver
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.waiting import until

POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "rules": [{"level": "RequestResponse"}],
}


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    directory = tmp_path_factory.mktemp("alerts")
    (directory / "policy").write_text(json.dumps(POLICY))
    audit = (f"--audit-policy-file={directory}/policy", f"--audit-log-path={directory}/audit.log")
    with hollow_cluster(directory, *audit) as instance:
        instance.run("alerts", "configure", "--fire-after=1s", "--cluster-name=prod")
        yield instance
        assert TOKEN not in instance.run("changes", "-A")
    for name in ("audit.log", "control.log"):
        text = (directory / name).read_text()
        assert TOKEN not in text and '"url":' not in text and "Traceback" not in text, name


def team_in(admin: HollowCluster, namespace: str) -> HollowCluster:
    team = admin.inside(namespace)
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "dev"},
        "roleRef": {"kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": "User", "name": "dev"}],
    }
    team.run("create", "-f", "-", stdin=json.dumps(binding))
    return team


def test_administrators_hear_of_everything_and_a_team_of_its_own(admin: HollowCluster) -> None:
    shop, blog = team_in(admin, "shop"), team_in(admin, "blog")
    with WebhookSink() as everything, WebhookSink() as own:
        assert "whole cluster" in admin.run("alerts", "add", stdin=f"\ufeff{everything.url}\r\n")
        admin.run("alerts", "configure", "--allow-cidr=127.0.0.1/32")
        assert '"shop"' in shop.run("alerts", "add", own.url, "--as=dev", "--no-test")
        silence = shop.run("alerts", "silence", "alertreceiver/a", "--as=dev").split('"')[1]
        declare_receiver(shop, "a")
        declare_receiver(blog, "b")
        until(lambda: {"a", "b"} <= {n.fields["name"] for n in everything.with_status("firing")})
        shop.eventually("Pending,Silenced", "alerts", "list", "--as=dev")
        assert not own.received and silence in shop.run("alerts", "silences", "--as=dev")
        shop.run("alerts", "unsilence", silence, "--as=dev")
        until(lambda: own.received)
        (alert,) = own.received
        assert alert.title == "[prod] AlertReceiver shop/a: URLMissing"
        assert "holdfast alerts test a -n shop" in alert.text and alert.text.endswith("&ns=shop")
        admin.run("alerts", "configure", "--allow-cidr=")
        assert "--allow-cidr" in shop.refused("alerts", "test", "webhook", "--as=dev")
        assert len(own.requests) == 1
        assert TOKEN not in shop.run("alerts", "receivers", "--as=dev")
        admin.run("alerts", "remove", "webhook")
    assert "alert-receiver" not in admin.run("get", "secrets", "-n", "kube-system")
    until(lambda: not admin.run("get", "clusteralerts"))
    admin.run("delete", "alertreceivers", "--all", "-A")


def test_a_team_has_no_access_beyond_its_namespace(admin: HollowCluster) -> None:
    team = team_in(admin, "limited")
    with WebhookSink() as sink:
        for command in (
            f"alerts add {sink.url} -n default",
            f"alerts heartbeat {sink.url}",
            "alerts configure --burst=3",
            "get clusteralerts",
            "delete namespacealert any",
        ):
            assert '"dev"' in team.refused(*command.split(), "--as=dev")
        assert not sink.requests


def test_a_receiver_from_elsewhere_is_paused(admin: HollowCluster) -> None:
    copy = admin.inside("copy")
    declare_receiver(copy, "c", **{"holdfast.dev/alerts-origin": "another"})
    copy.eventually("holdfast alerts resume c -n copy", "why", "alertreceiver/c")
    assert "paused" in copy.refused("alerts", "test", "-n", "copy")
    follow_advice(copy, alerts.RESTORED, "alerts resume")
    admin.run("alerts", "resume")
    copy.eventually("no Secret copy/lost", "alerts", "receivers", "-n", "copy")
    copy.run("alerts", "remove", "c", "-n", "copy")


def test_a_heartbeat_is_replaced_only_by_one_that_works(
    admin: HollowCluster, tmp_path: Path
) -> None:
    with WebhookSink() as sink, WebhookSink() as broken:
        (tmp_path / "url").write_text(sink.url, encoding="utf-16")
        admin.run("alerts", "heartbeat", f"--from-file={tmp_path}/url", "--no-test")
        until(lambda: sink.requests)
        broken.code = 404
        assert admin.refused("alerts", "heartbeat", broken.url).endswith("the status 404")
        admin.run("alerts", "heartbeat", sink.url, "--every=5m")
        assert "a heartbeat every 5m" in admin.run("alerts", "receivers")
        assert admin.run("get", "secrets", "-n", "kube-system").count("alert-receiver-") == 1
        admin.run("alerts", "remove", "heartbeat")


@pytest.mark.parametrize(
    ("command", "code", "expected"),
    [
        (f"add {TOKEN}", 1, "must be one line"),
        (f"add a://b a://{TOKEN}", 2, "one URL"),
        (f"add --from-file a://{TOKEN}", 1, "cannot read --from-file"),
        ("add a://b -n absent", 1, "not found"),
        (f"remove a://{TOKEN}", 2, "lowercase"),
        ("test absent", 1, "not found"),
        ("silence", 2, "specify an object"),
        ("silence --all --for 0", 2, "--for must be"),
        ("silence --reason no!", 1, "spec.reason"),
        ("configure --allow-cidr ten", 1, "spec.allowedCIDRs[0]"),
        ("configure --dashboard-url example", 1, "spec.dashboardURL"),
    ],
)
def test_bad_input(admin: HollowCluster, command: str, code: int, expected: str) -> None:
    message = admin.refused("alerts", *command.split(), code=code)
    assert expected in message and TOKEN not in message
