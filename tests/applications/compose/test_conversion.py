"""Test the objects and warnings that a Compose project is converted to."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.applications.commands.images import builds
from holdfast.applications.compiler import ExistingClaim
from holdfast.applications.compose.description import DescribeOptions
from holdfast.applications.model import layouts, names, one_off
from holdfast.node.specs import environment
from holdfast.runtime.images import builtin
from tests.applications.compose import compiling, corpus
from tests.applications.compose.compiling import Compiled


def _convert(directory: Path, *, shares_files: bool = False, **facts: Any) -> Compiled:
    options = DescribeOptions(shares_files=shares_files)
    return compiling.project(directory, options, **compiling.PORTABLE | facts)


def _convert_service(directory: Path, service: dict[str, Any], **options: Any) -> Compiled:
    services = {"web": {"image": "web"} | service}
    (directory / "compose.yaml").write_text(json.dumps({"name": "p", "services": services}))
    return _convert(directory, **options)


def _pod(converted: Compiled, name: str = "web") -> Any:
    return converted.objects["Deployment", name]["spec"]["template"]["spec"]


@pytest.fixture(scope="module")
def runtime() -> Compiled:
    return _convert(corpus.ROOT / "tricky/runtime")


def test_the_tools_image_is_built_in() -> None:
    assert names.TOOLS_IMAGE == builtin.DEMO


@pytest.mark.parametrize("text", ["$(A)", "$$(A)", "$$", "$$$", "a$b$", "$($(A))"])
def test_the_node_expands_an_escaped_value_to_itself(text: str) -> None:
    assert environment.expand(one_off.escape(text), lambda _name: "expanded") == text


def test_each_condition_becomes_a_dependency(runtime: Compiled) -> None:
    web, job = runtime.objects["Deployment", "my-web"], runtime.objects["Job", "migrate"]
    key = DEPENDS_ON
    assert web["metadata"]["annotations"][key] == "deployment/db, job/migrate"
    assert job["metadata"]["annotations"][key] == "deployment/db:started"
    assert job["spec"]["backoffLimit"] == 3


def test_every_name_of_a_service_resolves(runtime: Compiled) -> None:
    own = runtime.objects["Service", "my-web"]
    assert own["metadata"]["annotations"] == {"holdfast.dev/dns-aliases": "my_web,web.local"}
    labels = runtime.objects["Deployment", "my-web"]["spec"]["template"]["metadata"]["labels"]
    for name in ("my-web", "front", "www"):
        spec = runtime.objects["Service", name]["spec"]
        assert spec["clusterIP"] == "None"
        assert spec["selector"].items() <= labels.items()


def test_published_ports_are_open_unless_bound_to_loopback(runtime: Compiled) -> None:
    assert _pod(runtime, "my-web")["containers"][0]["ports"] == [
        {"containerPort": 80, "hostPort": 18080, "hostIP": "127.0.0.1", "protocol": "TCP"},
        {"containerPort": 443, "hostPort": 18443, "protocol": "TCP"},
    ]
    assert runtime.objects["Service", "my-web-published"]["spec"]["type"] == "NodePort"
    (rule,) = runtime.objects["NetworkPolicy", "my-web"]["spec"]["ingress"]
    assert [port["port"] for port in rule["ports"]] == [443, 9000]


@pytest.mark.parametrize(
    ("name", "types"),
    [("my-web", ["Ingress"]), ("db", ["Egress"]), ("offline", ["Ingress", "Egress"])],
)
def test_only_a_service_without_an_outside_network_loses_egress(
    runtime: Compiled, name: str, types: list[str]
) -> None:
    assert runtime.objects["NetworkPolicy", name]["spec"]["policyTypes"] == types


def test_limits_reserve_nothing_and_a_volume_needs_recreate(runtime: Compiled) -> None:
    assert _pod(runtime, "db")["containers"][0]["resources"] == {
        "limits": {"cpu": "250m", "memory": "67108864"},
        "requests": {"cpu": "0", "memory": "0"},
    }
    assert runtime.objects["Deployment", "db"]["spec"]["strategy"] == {"type": "Recreate"}
    assert runtime.objects["Deployment", "offline"]["spec"]["strategy"] == {"type": "RollingUpdate"}


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"ulimits": {"nofile": 1}}, "ulimits: only Holdfast applies this"),
        ({"user": "www"}, "user: ignored"),
        ({"extra_hosts": ["h:gateway"]}, 'extra_hosts: "h=gateway" is ignored'),
        ({"volumes": ["/etc/ssl:/ssl"]}, "volumes: /etc/ssl is outside the project"),
    ],
)
def test_what_is_not_honored_is_named(tmp_path: Path, service: Any, expected: str) -> None:
    (warning,) = _convert_service(tmp_path, service).warnings
    assert warning.startswith(f"services.web.{expected}")


@pytest.mark.parametrize("shares_files", [False, True])
def test_the_docker_socket_is_never_mounted(tmp_path: Path, *, shares_files: bool) -> None:
    service = {"volumes": ["/var/run/docker.sock:/sock"]}
    with pytest.raises(ApiError, match=r"web\.volumes: /var/run/docker\.sock cannot be mounted"):
        _convert_service(tmp_path, service, shares_files=shares_files)
    with pytest.raises(ApiError, match=r"web\.use_api_socket: Docker's socket cannot be mounted"):
        _convert_service(tmp_path, {"use_api_socket": True}, shares_files=shares_files)


@pytest.mark.parametrize(
    ("service", "may_complete"),
    [
        ({}, True),
        ({"restart": "no", "ports": [80]}, True),
        ({"restart": "on-failure"}, True),
        ({"restart": "unless-stopped"}, False),
        ({"deploy": {"restart_policy": {}}}, False),
        ({"expose": [80]}, False),
        ({"healthcheck": {"test": "true"}}, False),
    ],
)
def test_a_server_never_completes(tmp_path: Path, service: Any, *, may_complete: bool) -> None:
    template = _convert_service(tmp_path, service).objects["Deployment", "web"]["spec"]["template"]
    annotations = template["metadata"].get("annotations", {})
    assert ("holdfast.dev/may-complete" in annotations) == may_complete


@pytest.mark.parametrize(
    ("name", "content", "shares_files", "source"),
    [
        ("app.conf", b"text", False, "configMap"),
        ("a b.png", b"\xff\0", False, "configMap"),
        (".env", b"A=b", False, "secret"),
        pytest.param("large", b"x" * 200_000, False, "hostPath", id="large"),
        (None, b"", False, "persistentVolumeClaim"),
        ("app.conf", b"text", True, "hostPath"),
    ],
)
def test_a_bind_mount_depends_on_its_files_and_the_cluster(
    tmp_path: Path, name: str | None, content: bytes, source: str, *, shares_files: bool
) -> None:
    (tmp_path / "data").mkdir()
    if name:
        (tmp_path / "data" / name).write_bytes(content)
    converted = _convert_service(tmp_path, {"volumes": ["./data:/d"]}, shares_files=shares_files)
    assert _pod(converted)["volumes"][0].keys() == {"name", source}


def test_a_symbolic_link_is_not_copied_into_the_cluster(tmp_path: Path) -> None:
    (tmp_path / "private").write_text("text")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "link").symlink_to(tmp_path / "private")
    assert "hostPath" in _pod(_convert_service(tmp_path, {"volumes": ["./data:/d"]}))["volumes"][0]


def test_two_services_cannot_share_an_object_name(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {a_b: {image: x}, a-b: {image: x}}")
    with pytest.raises(ApiError, match='both become the Service "a-b"'):
        _convert(tmp_path)


def test_a_config_that_is_too_large_to_apply_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "large").write_text("x" * 200_000)
    text = "services: {a: {image: a, configs: [c]}}\nconfigs: {c: {file: large}}"
    (tmp_path / "compose.yaml").write_text(text)
    with pytest.raises(ApiError, match=r"configs\.c: it is larger than 160 KiB"):
        _convert(tmp_path)


def test_long_names_stay_distinct() -> None:
    first, second = (names.object_name("a" * 70, suffix) for suffix in "12")
    assert first != second
    assert len(first) == names.NAME_MAX


def test_projects_with_similar_names_do_not_select_each_other() -> None:
    assert len({layouts.project(name).owner for name in ("app", "app_", "app-")}) == 3


@pytest.mark.parametrize("path", ["secrets/db", "conf/api_token", "conf/signing.key"])
def test_a_copy_of_credentials_is_a_secret(tmp_path: Path, path: str) -> None:
    (tmp_path / path).parent.mkdir()
    (tmp_path / path).write_text("text")
    converted = _convert_service(tmp_path, {"volumes": [f"./{Path(path).parent}:/d"]})
    assert "secret" in _pod(converted)["volumes"][0]


@pytest.mark.parametrize("builder", builds.BUILDERS)
def test_build_arguments_and_secrets_stay_out_of_the_command(tmp_path: Path, builder: str) -> None:
    (tmp_path / ".env").write_text("TOKEN=hidden")
    (tmp_path / "compose.yaml").write_text(
        "services: {web: {build: {args: [TOKEN, PATH=/x], secrets: [s], target: dev}}}\n"
        "secrets: {s: {environment: TOKEN}}"
    )
    command = builds.request_of(builder, corpus.load(tmp_path), "web", "")
    assert "hidden" not in " ".join(command.flags)
    assert command.environment == {"TOKEN": "hidden", "COMPOSE_SECRET_0": "hidden"}
    assert {"--build-arg=TOKEN", "--build-arg=PATH=/x", "--target=dev"} <= {*command.flags}


_EXISTS = {"claims": {"p-files": ExistingClaim("3Gi")}}
_LOCAL = ("ReadWriteOnce", None, "1Gi")
_SHARED = {"x-holdfast": {"shared": True}}


@pytest.mark.parametrize(
    ("volume", "options", "expected"),
    [
        ({}, {}, _LOCAL),
        (_SHARED, {}, ("ReadWriteMany", "replicated", "10Gi")),
        (_SHARED | {"driver_opts": {"size": "2g"}}, {}, ("ReadWriteMany", "replicated", "2Gi")),
        (_SHARED, {"has_pool": False}, _LOCAL),
        (_SHARED, _EXISTS, ("ReadWriteOnce", None, "3Gi")),
        (
            {},
            {"claims": {"p-files": ExistingClaim("3Gi", "standard")}},
            ("ReadWriteMany", "standard", "3Gi"),
        ),
    ],
)
def test_a_volume_spans_nodes_only_on_request(
    tmp_path: Path, volume: Any, options: Any, expected: Any
) -> None:
    services = {
        "web": {"image": "web", "volumes": ["files:/files", "own:/own"]},
        "worker": {"image": "web", "volumes": ["files:/work"]},
    }
    project = {"name": "p", "services": services, "volumes": {"files": volume, "own": {}}}
    (tmp_path / "compose.yaml").write_text(json.dumps(project))
    objects = _convert(tmp_path, **{"has_pool": True} | options).objects
    spec = objects["PersistentVolumeClaim", "p-files"]["spec"]
    size = spec["resources"]["requests"]["storage"]
    assert (*spec["accessModes"], spec.get("storageClassName"), size) == expected
    own = objects["PersistentVolumeClaim", "p-own"]
    assert "storageClassName" not in own["spec"]
    assert ("annotations" in own["metadata"]) == (expected[1] != "replicated")


def test_a_host_name_may_have_dots(tmp_path: Path) -> None:
    template = _convert_service(tmp_path, {"hostname": "mail.shop.test"}).template()
    assert template["spec"]["hostnameOverride"] == "mail.shop.test"
