"""The keys of a Swarm stack are honored or refused by `deploy`, and ignored by `compose up`."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose.reading import ONLY_IN_DEPLOY, DescribeOptions
from tests.applications.compose import compiling

UP = DescribeOptions(leaves_stopped=True)
GLOBAL = {"deploy": {"mode": "global"}}


def compiled(directory, service, options=None, **sections):
    return compiling.project(compiling.write(directory, {"web": service}, **sections), options)


@pytest.mark.parametrize(
    ("constraint", "key", "operator", "value"),
    [
        ("node.hostname == DB-1", "kubernetes.io/hostname", "In", "db-1"),
        ("node.role==manager", "holdfast.dev/manager", "In", "true"),
        ("node.role == worker", "holdfast.dev/manager", "NotIn", "true"),
        ("Node.Role != Worker", "holdfast.dev/manager", "In", "true"),
        ("node.labels.shop.db-data != true", "shop.db-data", "NotIn", "true"),
        ("engine.labels.Disk == ssd", "Disk", "In", "ssd"),
        ("node.platform.arch == x86_64", "kubernetes.io/arch", "In", "amd64"),
        ("node.platform.os == linux", "kubernetes.io/os", "In", "linux"),
    ],
)
def test_a_constraint_becomes_node_affinity(tmp_path, constraint, key, operator, value):
    result = compiled(tmp_path, {"deploy": {"placement": {"constraints": [constraint]}}})
    required = result.template()["spec"]["affinity"]["nodeAffinity"].popitem()[1]
    rule = {"key": key, "operator": operator, "values": [value]}
    assert required == {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}


@pytest.mark.parametrize(
    ("service", "message"),
    [
        ({"deploy": {"placement": {"constraints": ["node.id == a"]}}}, "use node.hostname"),
        ({"deploy": {"placement": {"constraints": ["node.role = a"]}}}, "write KEY == VALUE"),
        ({"deploy": {"placement": {"constraints": ["node.role == a"]}}}, "manager or worker"),
        ({"deploy": {"placement": {"constraints": ["node.labels.a == b c"]}}}, "only letters"),
        ({"deploy": {"mode": "global", "replicas": 2}}, "deploy.replicas: a global service"),
        ({"deploy": {"mode": "global-job"}}, "deploy.mode: a job cannot run on every node"),
        ({"deploy": {"endpoint_mode": "mesh"}}, "must be vip or dnsrr"),
        ({"deploy": {"rollback_config": {"order": "last"}}}, "rollback_config.order"),
        ({"deploy": {"restart_policy": {"delay": "24h"}}}, "give it x-holdfast.schedule"),
        ({"environment": {"A": '{{printf "%02s" .Task.Slot}}'}}, "only plain placeholders"),
        ({"volumes": ["/srv/{{.Task.Slot}}:/data"]}, "a path cannot have placeholders"),
        ({"volumes": ["task:/data"]}, "cannot name a volume"),
        (
            {"hostname": "a{{.Task.Slot}}", "deploy": {"mode": "replicated-job", "replicas": 2}},
            "a job have no slots",
        ),
    ],
)
def test_what_cannot_be_honored_is_refused(tmp_path, service, message):
    with pytest.raises(ApiError) as raised:
        compiled(tmp_path, service, volumes={"task": {"name": "a-{{.Task.ID}}"}})
    assert message in raised.value.message


def test_a_preference_that_swarm_ignores_gets_a_warning(tmp_path):
    result = compiled(tmp_path, {"deploy": {"placement": {"preferences": [{"spread": "zone"}]}}})
    assert any("spread: node.labels.NAME" in each for each in result.warnings)


def test_the_condition_none_outweighs_max_attempts(tmp_path):
    policy = {"condition": "none", "max_attempts": 2}
    (service,) = compiled(
        tmp_path, {"deploy": {"restart_policy": policy}}
    ).description.spec.services
    assert service.HasField("maxRestarts") and service.maxRestarts == 0


def test_no_other_service_mounts_the_volume_of_a_global_one(tmp_path):
    mounts = {"volumes": ["data:/data"]}
    with pytest.raises(ApiError, match="global service agent has the volume p-data once on each"):
        compiling.project(compiling.write(tmp_path, {"agent": GLOBAL | mounts, "web": mounts}))


def test_the_external_network_host_is_the_machines(tmp_path):
    networks = {"outside": {"external": True, "name": "host"}}
    result = compiled(tmp_path, GLOBAL | {"networks": ["outside"]}, networks=networks)
    assert result.template()["spec"]["hostNetwork"] and not result.warnings


def test_compose_up_ignores_what_docker_compose_ignores(tmp_path):
    deploy = {
        "mode": "global",
        "placement": {"constraints": ["node.id == a"]},
        "restart_policy": {"condition": "any", "delay": "5s"},
        "update_config": {"parallelism": 2},
        "rollback_config": {"parallelism": 2},
    }
    variables = {"environment": {"ID": "{{.Task.Slot}}"}}
    result = compiled(tmp_path, {"deploy": deploy} | variables, UP)
    assert len(result.warnings) == 6 and all(ONLY_IN_DEPLOY in each for each in result.warnings)
    assert result.objects == compiled(tmp_path, {"restart": "always"} | variables, UP).objects


def test_convert_keeps_constraints_but_refuses_a_global_service(tmp_path):
    compiling.write(tmp_path, {"web": {"deploy": {"placement": {"max_replicas_per_node": 2}}}})
    spec = compiling.project(tmp_path, **compiling.PORTABLE).template()["spec"]
    assert spec["topologySpreadConstraints"][0]["maxSkew"] == 2
    with pytest.raises(ApiError, match="only `holdfast deploy` can run a global service"):
        compiling.project(compiling.write(tmp_path, {"web": GLOBAL}), **compiling.PORTABLE)
