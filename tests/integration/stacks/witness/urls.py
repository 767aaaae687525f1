"""The pages from which the test's client learns what the application runs and has stored."""

import json

from django.db import connection
from django.http import JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django_tasks import task
from urls import urlpatterns as project_patterns

from . import release
from .apps import identity, record


@task()
def identify_worker(key):
    record(key, identity())


def web(request):
    # This fails if the code serves before its migration has run.
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT {release.COLUMN} FROM witness LIMIT 1")
    return JsonResponse(identity())


@csrf_exempt
def worker(request, key):
    identify_worker.enqueue(key)
    return JsonResponse({})


@csrf_exempt
def rows(request, kind):
    if request.method == "POST":
        record(kind, json.loads(request.body))
        return JsonResponse({})
    with connection.cursor() as cursor:
        cursor.execute("SELECT value FROM witness WHERE kind = %s ORDER BY id", [kind])
        return JsonResponse([json.loads(value) for (value,) in cursor], safe=False)


urlpatterns = [
    path("witness/web", web),
    path("witness/worker/<key>", worker),
    path("witness/rows/<kind>", rows),
    *project_patterns,
]
