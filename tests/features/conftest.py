"""The features' unit tests, in one folder for each, use the fixtures of the core's tests."""

from tests.api.objects.conftest import validator
from tests.control.controllers.conftest import world
from tests.control.registry.conftest import env

__all__ = ["env", "validator", "world"]
