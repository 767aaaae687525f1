"""What a node reads from an image for a release."""

import json
import os

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.model.http_ports import usual_port
from holdfast.node.features.images import inspection
from holdfast.node.volumes import account_files
from holdfast.system.files.accounts import UserDatabase

PASSWD = "root:x:0:0::/:/bin/sh\nbroken\napp:x:1000:100::/:\nodd:x:one:two::/:\n"
GROUPS = "root:x:0:\nstaff:x:50:app\n"


def describe(history=(), **config):
    image = {"config": config, "history": [{"created_by": line} for line in history]}
    return inspection.describe(json.dumps(image).encode())


@pytest.mark.parametrize(
    ("exposed", "history", "variables", "port"),
    [
        ([80, 3000], ["EXPOSE map[80/tcp:{}]", "RUN x", "sh #(nop) EXPOSE 3000", "CMD"], [], 3000),
        ([22, 3000], ["EXPOSE [22/tcp 3000/tcp]"], [], 3000),
        ([80, 443], [], [], 80),
        ([80, 4000], ["/bin/sh -c #(nop) EXPOSE $PORT"], ["PORT=4000"], 4000),
        ([], [], ["PORT=4000"], 4000),
        ([1, 2], [], [], None),
        ([99999], [], ["PORT=none"], None),
    ],
)
def test_the_http_port_of_an_image(exposed, history, variables, port):
    ports = {f"{number}/tcp": {} for number in exposed}
    assert usual_port(describe(history, ExposedPorts=ports, Env=variables).http_ports) == port


def test_ports_and_volumes():
    image = describe(
        ExposedPorts={"53/udp": {}, "80/tcp": {}, "9": {}}, Volumes={"/b": {}, "/a": {}}
    )
    assert (image.ports, image.volumes) == ([9, 80], ["/a", "/b"])


@pytest.mark.parametrize(
    ("test", "command"),
    [
        (["CMD", "check", "-q"], ["check", "-q"]),
        (["CMD-SHELL", "a || b"], ["/bin/sh", "-c", "a || b"]),
        (["NONE"], []),
        (None, []),
    ],
)
def test_the_health_check_of_an_image(test, command):
    assert describe(Healthcheck={"Test": test}).health_check == command


def test_the_timing_of_an_images_health_check():
    image = describe(Healthcheck={"Interval": 5 * 10**8, "Timeout": -1, "Retries": 10**12})
    timing = image.health_interval_s, image.health_timeout_s, image.health_retries
    assert timing == (1, 0, 2**31 - 1)


@pytest.mark.parametrize(
    "config", [{"Volumes": [1]}, {"Env": 7}, {"Healthcheck": "x"}, {"Volumes": {"/x" * 20000: {}}}]
)
def test_an_unusable_configuration_is_one_error(config):
    with pytest.raises(ApiError, match="the image's"):
        describe(**config)


@pytest.mark.parametrize(
    ("wanted", "ids"),
    [
        ("app", "1000:100"),
        ("app:staff", "1000:50"),
        ("app:7", "1000:7"),
        ("1000:staff", "1000:50"),
        ("5:staff", "5:50"),
        (":staff", "0:50"),
        ("nobody", ""),
        ("app:nobody", ""),
        ("odd", ""),
    ],
)
def test_a_named_user(wanted, ids):
    found = UserDatabase(PASSWD, GROUPS).find(wanted)
    assert (f"{found.uid}:{found.gid}" if found else "") == ids


def test_only_an_images_own_regular_files_are_read(tmp_path):
    (root := tmp_path / "root").mkdir()
    (tmp_path / "outside").write_text("the node's")
    (root / "real").write_text("the image's")
    links = {"absolute": "/real", "up": "../outside", "out": tmp_path / "outside"}
    for name, target in links.items():
        (root / name).symlink_to(target)
    os.mkfifo(root / "pipe")
    found = {
        name: account_files.read_file(root, name) for name in (*links, "pipe", "none", "real/x")
    }
    assert {name: text for name, text in found.items() if text} == {"absolute": "the image's"}
