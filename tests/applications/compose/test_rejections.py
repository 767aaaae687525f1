"""A key whose neglect would lose data, open access or skip work is honored or refused."""

import json

import pytest

from holdfast.api.errors import ApiError
from tests.applications.compose import compiling

NFS = {"type": "nfs", "device": ":/export"}
CIFS = {"type": "cifs", "device": "//nas/files", "o": "password=hidden"}
BRIDGE = "com.docker.network.bridge"


def convert(directory, service=None, *, volume=None, network=None, **services):
    web = {"image": "web", "volumes": ["data:/data"]} | (service or {})
    project = {
        "name": "p",
        "services": {"web": web, "db": {"image": "db"}, "test": {"image": "db"}, **services},
        "volumes": {"data": volume},
        "networks": {"default": network},
    }
    (directory / "compose.yaml").write_text(json.dumps(project))
    return compiling.project(directory, **compiling.PORTABLE)


def container(converted):
    return converted.container()


@pytest.mark.parametrize(
    ("key", "value", "others"),
    [
        ("volumes_from", ["container:db"], {}),
        ("volumes", [{"type": "cluster", "source": "a", "target": "/a"}], {}),
        ("volumes", ["/uploads"], {"scale": 2}),
        ("pre_start", [{"command": "migrate", "cap_add": ["NET_ADMIN"]}], {}),
        ("pre_start", [{"command": "migrate", "user": "www"}], {}),
        ("pre_start", [{"command": "migrate", "volumes": ["data:/elsewhere"]}], {}),
        ("post_start", [{"command": "a", "user": "root"}], {}),
        ("post_start", [{"command": "a && b"}], {}),
        ("hostname", "my_db", {}),
        ("pid", "service:db", {}),
        ("group_add", ["video"], {}),
        ("restart", "no", {"network_mode": "service:db"}),
        ("healthcheck", {"start_interval": "1s"}, {}),
        ("stop_signal", "37", {}),
        ("entrypoint", [], {}),
        ("environment", ["É=1"], {}),
        ("runtime", "runsc", {}),
        ("userns_mode", "auto", {}),
        ("umask", "0077", {}),
        ("security_opt", ["seccomp=strict.json"], {}),
        ("security_opt", ["no-new-privileges"], {"cap_add": ["SYS_ADMIN"]}),
        ("network_mode", "private-net", {}),
        ("extra_hosts", ["api.example.com:gateway"], {}),
        ("links", ["test:db"], {}),
        ("external_links", ["other:db"], {}),
        ("command", "migrate && serve", {}),
        ("entrypoint", "serve | tee log", {}),
        ("deploy", {"restart_policy": {"delay": "1h"}}, {}),
        ("logging", {"driver": "gelf"}, {}),
        ("pull_policy", "daily", {}),
        ("ports", ["127.0.0.1::80"], {}),
        ("dns", ["1.1.1.1", "10.0.0.53"], {}),
        ("extra_hosts", ["my_db:192.0.2.1"], {}),
        ("networks", {"default": {"aliases": ["db"]}}, {}),
    ],
)
def test_a_service_key_is_refused(tmp_path, key, value, others):
    with pytest.raises(ApiError, match=rf"compose\.yaml: services\.web\.{key}[.:[]"):
        convert(tmp_path, {key: value} | others)


@pytest.mark.parametrize(
    "resource",
    [
        {"volume": {"driver": "rclone"}},
        {"volume": {"driver_opts": CIFS}},
        {"volume": {"driver_opts": {"type": "ext4", "device": "/dev/sdb1"}}},
        {"volume": {"driver_opts": NFS | {"o": "addr=192.0.2.1,sec=krb5p"}}},
        {"network": {"driver_opts": {f"{BRIDGE}.host_binding_ipv4": "127.0.0.1"}}},
        {"network": {"driver_opts": {f"{BRIDGE}.enable_icc": "false"}}},
        {"network": {"driver_opts": {f"{BRIDGE}.enable_ip_masquerade": "false"}}},
    ],
)
def test_a_driver_that_decides_where_data_goes_is_refused(tmp_path, resource):
    with pytest.raises(ApiError, match=r"yaml: (volumes\.data|networks\.default)\.driver") as error:
        convert(tmp_path, **resource)
    assert "hidden" not in error.value.message


def test_a_link_name_leads_to_one_service(tmp_path):
    with pytest.raises(ApiError, match=r'links: the name "sql"'):
        convert(tmp_path, {"links": ["db:sql"]}, check={"image": "web", "links": ["test:sql"]})


def test_nothing_waits_for_the_health_of_a_job(tmp_path):
    job = {"image": "a", "deploy": {"mode": "replicated-job"}}
    with pytest.raises(ApiError, match=r"depends_on\.job: a job is never healthy"):
        convert(tmp_path, {"depends_on": {"job": {"condition": "service_healthy"}}}, job=job)


def test_one_error_lists_every_key(tmp_path):
    agent = {"image": "a", "volumes": ["/run/docker.sock:/s"], "runtime": "runsc"}
    with pytest.raises(ApiError, match="4 things must change") as error:
        convert(
            tmp_path, {"volumes_from": ["container:db"]}, volume={"driver_opts": CIFS}, agent=agent
        )
    assert {line.split(":")[0].strip() for line in error.value.message.splitlines()[1:]} == {
        "services.agent.runtime",
        "services.agent.volumes",
        "services.web.volumes_from",
        "volumes.data.driver_opts",
    }


def test_an_ordinary_file_is_only_warned_about(tmp_path):
    service = {
        "runtime": "runc",
        "userns_mode": "host",
        "security_opt": ["label:disable"],
        "extra_hosts": ["host.docker.internal:host-gateway"],
        "volumes": ["data:/data", ".:/app", "/app/node_modules"],
        "scale": 2,
        "logging": {"driver": "json-file"},
        "post_start": [{"command": "a"}],
        "command": "serve 2>&1",
        "dns": ["127.0.0.1", "1.1.1.1"],
        "deploy": {
            "placement": {"max_replicas_per_node": 2, "preferences": [{"spread": "node.labels.a"}]},
            "restart_policy": {"delay": "5s", "window": "2m"},
            "update_config": {"parallelism": 1, "delay": "10s"},
        },
    }
    volume = {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}
    network = {"driver_opts": {"com.docker.network.driver.mtu": "1400", f"{BRIDGE}.name": "a"}}
    inactive = {"image": "a", "profiles": ["tools"], "volumes_from": ["db"]}
    assert convert(tmp_path, service, volume=volume, network=network, tool=inactive).warnings


@pytest.mark.parametrize(
    "options", [NFS | {"o": "addr=192.0.2.1,ro"}, {"device": "/srv", "o": "bind,ro"}]
)
def test_a_read_only_driver_option_is_honored(tmp_path, options):
    (mount,) = container(convert(tmp_path, volume={"driver_opts": options}))["volumeMounts"]
    assert mount["readOnly"]


def test_a_user_that_was_not_looked_up_is_never_root(tmp_path):
    assert container(convert(tmp_path, {"user": "www"}))["securityContext"]["runAsNonRoot"]
