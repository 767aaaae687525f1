"""Moved to `tests.support.fake_csi_driver`."""

from tests.support.fake_csi_driver import *  # noqa: F403
