"""The project's URLs, and the resized images, which Wagtail leaves to a web server."""

from django.conf import settings
from django.urls import path
from django.views.static import serve
from mysite.urls import urlpatterns as project_patterns

urlpatterns = [
    path("media/images/<path:path>", serve, {"document_root": settings.MEDIA_ROOT / "images"}),
    *project_patterns,
]
