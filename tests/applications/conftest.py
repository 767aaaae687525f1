"""The tests of applications use the fixtures of the core's tests, as other features' do."""

from tests.features.conftest import env, validator, world

__all__ = ["env", "validator", "world"]
