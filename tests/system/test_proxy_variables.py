"""Test which proxy variables a child process gets."""

from __future__ import annotations

import pytest

from holdfast.system.network.proxy_variables import for_child


@pytest.mark.parametrize(
    ("environment", "expected"),
    [
        ({"NO_PROXY": "a", "http_proxy": "", "HOME": "/"}, {}),
        ({"HTTPS_PROXY": "p"}, {"https_proxy": "p", "no_proxy": ".svc"}),
        ({"HTTP_PROXY": "p", "http_proxy": "q"}, {"http_proxy": "q", "no_proxy": ".svc"}),
        ({"http_proxy": "p", "NO_PROXY": "a"}, {"http_proxy": "p", "no_proxy": "a,.svc"}),
        ({"http_proxy": "p", "no_proxy": "*"}, {"http_proxy": "p", "no_proxy": "*"}),
    ],
)
def test_both_forms_have_one_value(environment: dict[str, str], expected: dict[str, str]) -> None:
    upper_case = {name.upper(): value for name, value in expected.items()}
    assert for_child(environment, [".svc"]) == expected | upper_case
