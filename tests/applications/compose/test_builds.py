"""Which services are built, in which order, and how."""

import json
import re
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications import compose
from holdfast.applications.commands.app import deploy
from holdfast.applications.commands.images import builds, pull_policies
from holdfast.applications.commands.images.pull_policies import BuildableService
from tests.applications.compose import corpus

BUILT = {"was_built": True, "has_current_build": True}


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({"has_image": False}, "Build Build Build"),
        ({"has_image": False, "policy": "always", **BUILT}, "Keep Keep Build"),
        ({}, "TryPull Build Build"),
        ({"policy": "never"}, "TryPull Build Build"),
        ({"was_pulled": True}, "Pull Build Build"),
        (BUILT, "Keep Keep Build"),
        ({"has_code": False}, "Pull Pull Pull"),
        ({"has_code": False, "was_built": True}, "Pull Build Build"),
        ({"has_code": False, "is_remote": True}, "TryPull TryPull TryPull"),
        ({"policy": "missing"}, "TryPull TryPull TryPull"),
        ({"policy": "missing", "was_pulled": True}, "Pull Pull Pull"),
        ({"policy": "missing", **BUILT}, "Keep Keep Build"),
        ({"policy": "always", **BUILT}, "TryPull TryPull TryPull"),
        ({"policy": "build", **BUILT}, "Build Build Build"),
    ],
)
def test_the_step_in_up_in_up_of_a_deployed_project_and_in_deploy(facts, expected):
    steps = (
        pull_policies.choose(BuildableService(**facts), is_deploy=is_deploy, is_production=is_live)
        for is_live, is_deploy in ((False, False), (True, False), (True, True))
    )
    assert " ".join(steps) == expected


def project_of(folder, **services):
    (folder / "compose.yaml").write_text(json.dumps({"name": "p", "services": services}))
    return corpus.load(folder)


def built_on(service):
    return {"build": {"additional_contexts": {"common": f"service:{service}"}}}


def test_a_context_is_built_first_and_for_the_same_platform(tmp_path):
    web = built_on("lib") | {"platform": "linux/arm64"}
    project = project_of(tmp_path, web=web, lib=built_on("os"), os={"build": "."}, x={"build": "."})
    chosen = builds.choose_platforms(project, ["web"], ["linux/amd64", "linux/arm64"], {})
    assert [*chosen.items()] == [(name, "linux/arm64") for name in ("os", "lib", "web")]
    request = builds.request_of("buildah", project, "web", "")
    assert (request.contexts, request.built_contexts) == ({}, {"common": "p-lib"})


@pytest.mark.parametrize(
    ("web", "message"),
    [
        (built_on("db"), 'additional_contexts.common: there is no service "db" that has a build'),
        (built_on("web"), "additional_contexts: the builds need each other: web -> web"),
        (
            {"build": {"platforms": ["linux/arm64"]}},
            "platforms: must include a platform of the nodes",
        ),
        ({"build": {"platforms": ["linux/amd64"]}, "platform": "linux/arm64"}, "the service's"),
    ],
)
def test_an_impossible_build_is_refused(tmp_path, web, message):
    project = project_of(tmp_path, web=web, db={"image": "db"})
    with pytest.raises(ApiError, match=message):
        builds.choose_platforms(project, ["web"], ["linux/amd64"], {})


def test_the_keys_of_a_build_become_flags(tmp_path):
    limits = {"nofile": {"soft": 1, "hard": 2}, "nproc": 3}
    build = {"ulimits": limits, "privileged": True, "no_cache_filter": "test"}
    flags = builds.request_of("docker", project_of(tmp_path, web={"build": build}), "web", "").flags
    assert flags == [
        "--ulimit=nofile=1:2",
        "--ulimit=nproc=3:3",
        "--allow=security.insecure",
        "--no-cache",
    ]


def test_deploy_has_each_flag_that_reading_a_file_advises():
    texts = (path.read_text() for path in Path(compose.__file__).parent.glob("*.py"))
    advised = {
        flag
        for text in texts
        for flag in re.findall(r"(?:add|give|needs|pass|with) (--[a-z-]+)", text)
    }
    assert "--profile" in advised
    assert advised <= {f for each in deploy.command.params for f in each.opts + each.secondary_opts}
