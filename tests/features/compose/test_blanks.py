"""A deploy from a machine that lacks a variable does not replace the deployed value."""

import json

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import drafts
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.releases.changes import DescribedObject
from holdfast.cli.features.compose.files import LocalFiles
from tests.features.compose import corpus


def release(directory, service, live):
    services = {"web": {"image": "web"} | service}
    (directory / "compose.yaml").write_text(json.dumps({"services": services}))
    project, options = (
        corpus.load(directory),
        drafts.with_live_settings(ConvertOptions("shop"), live),
    )
    converted = drafts.convert_project(project, ["web"], options, LocalFiles(), live)
    described = map(DescribedObject, converted.objects.values())
    draft = drafts.draft(converted, described, (), live, drafts.DraftOptions())
    return {change.key: change.after for change in draft.changes}


@pytest.mark.parametrize(
    "service",
    [
        {"environment": {"ADMIN": "${TOKEN}"}},
        {"environment": ["URL=redis://:$TOKEN@cache"]},
        {"environment": {"ADMIN": "${TOKEN:-changeme}"}},
        {"environment": ["TOKEN"]},
        {"env_file": [{"path": ".env", "required": False}]},
        {"command": "serve --requirepass ${TOKEN}"},
    ],
)
def test_a_clone_without_its_env_file_is_refused(tmp_path, service):
    live = release(tmp_path, service, {})
    assert release(tmp_path, service | {"image": "web:2"}, live)
    (tmp_path / ".env").write_text("TOKEN=hidden")
    live = release(tmp_path, service, live)
    (tmp_path / ".env").unlink()
    with pytest.raises(ApiError, match=r"services\.web\..*TOKEN") as error:
        release(tmp_path, service, live)
    assert "hidden" not in error.value.message
    (tmp_path / ".env").write_text("TOKEN=")
    assert release(tmp_path, service, live)


def test_an_ordinary_default_may_change(tmp_path):
    live = release(tmp_path, {"environment": {"LEVEL": "${LEVEL:-info}"}}, {})
    assert release(tmp_path, {"environment": {"LEVEL": "${LEVEL:-debug}"}}, live) != live
