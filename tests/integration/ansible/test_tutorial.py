"""Run the commands of docs/tutorial.md on three booted machines, and compare their output.

The addresses of the machines, the bucket and the webhook are replaced. Instead of the internet, the
machines have local apt sources, a local Python index and stand-ins for the public images.
"""

from __future__ import annotations

import pytest

from tests.integration.ansible.tutorial import after_tutorial

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]


def test_every_command_of_the_tutorial_works(tmp_path):
    with after_tutorial(tmp_path, "bookworm"):
        pass
