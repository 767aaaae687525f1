"""Run the tests of the CRI client, including the removal of orphans, on the host's containerd."""

from __future__ import annotations

import pytest

from tests.integration.node.cri_suite import *  # noqa: F403

pytestmark = pytest.mark.integration
