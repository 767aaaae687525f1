"""A description shows which values its machine lacked, and tells them from empty ones."""

import pytest

from holdfast.applications.model import descriptions
from tests.applications.compose import compiling


def unset(directory, service):
    description = compiling.project(compiling.write(directory, {"web": service})).description
    return descriptions.unset_references(description, "web")


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"environment": {"ADMIN": "${TOKEN}"}}, ("environment.ADMIN", "TOKEN")),
        ({"environment": ["URL=redis://:$TOKEN@cache"]}, ("environment.URL", "TOKEN")),
        ({"environment": {"ADMIN": "${TOKEN:-changeme}"}}, ("environment.ADMIN", "TOKEN")),
        ({"environment": ["TOKEN"]}, ("environment.TOKEN", "TOKEN")),
        ({"env_file": [{"path": ".env", "required": False}]}, ("env_file", ".env")),
        ({"command": "serve --requirepass ${TOKEN}"}, ("command", "TOKEN")),
        ({"command": ["serve", "${TOKEN:-changeme}"]}, ("command", "TOKEN")),
        ({"healthcheck": {"test": "ping -a $TOKEN"}}, ("command", "TOKEN")),
    ],
)
def test_a_clone_without_its_env_file_is_recognized(tmp_path, service, expected):
    assert unset(tmp_path, service) == [expected]
    (tmp_path / ".env").write_text("TOKEN=")
    assert not unset(tmp_path, service)


def test_an_ordinary_default_is_no_blank(tmp_path):
    assert not unset(tmp_path, {"environment": {"LEVEL": "${LEVEL:-info}"}})
