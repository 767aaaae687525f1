"""Leaves a row for each run of the release command and of the scheduled task."""

import atexit
import json
import os
import sys

from django.apps import AppConfig
from django.db import connection

from . import release


def identity():
    """Return this process's code and variables."""
    variables = {key: value for key, value in os.environ.items() if key.startswith("SHOP_")}
    return {"code": release.NUMBER, "variables": variables}


def record(kind, value):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO witness VALUES (%s, %s)", [kind, json.dumps(value)])


class WitnessConfig(AppConfig):
    name = "witness"

    def ready(self):
        if sys.argv[1:2] in (["migrate"], ["publish_scheduled"]):
            atexit.register(record, sys.argv[1], identity())
