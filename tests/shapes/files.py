"""Write down a project as its team would: a Compose file, Dockerfiles and nginx's settings.

Pure module. The files say nothing to Holdfast but the release command and the length of the watch.
"""

from __future__ import annotations

import json
from typing import Any

import yaml

from tests.shapes.projects import CodeVersion, DrawnRelease, ProjectShape

RECYCLE_S = 12
"""How long a recycling worker runs."""
_DATA = "/var/lib/postgresql/data"
_UPLOADS = "/app/storage/uploads"
_STATIC_ROOT = "/app/staticfiles"
_NGINX = """\
user nginx;
pid /run/nginx.pid;
error_log stderr;
events {{}}
http {{
  access_log off;
  server {{
    {}
  }}
}}
"""
_OWN_HTTPS = """listen 80;
    location /.well-known/acme-challenge/ { root /var/www/certbot; }
    location / { return 301 https://$host$request_uri; }
  }
  server {
    listen 443 ssl;
    ssl_certificate /etc/letsencrypt/live/shop/fullchain.pem;
    ssl_certificate_key /etc/letsencrypt/live/shop/privkey.pem;"""

Service = dict[str, Any]


def code_files(code: CodeVersion) -> dict[str, str]:
    """Return the files of /app. One asset has the version in its name, and one keeps its name."""
    return {
        "release": f"{code.number} {code.kind}",
        f"public/assets/app-{code.number}.css": str(code.number),
        "public/assets/app.css": str(code.number),
    }


def ci_images(shape: ProjectShape, code: CodeVersion) -> list[str]:
    """Return the names under which CI pushes the code: the web server's, and then any others."""
    names = {"built": (), "ci": ("shop",), "ci-each": ("shop", "shop-worker")}[shape.source]
    others = ("frontend", "gateway") if shape.has_frontend else ()
    return [f"{name}:{code.number}" for name in (*names, *others)]


def project_files(shape: ProjectShape, release: DrawnRelease, tracker: str) -> dict[str, str]:
    """Return the project's files by their paths, without nginx's certificate."""
    # A round trip through JSON keeps YAML's anchors out of the file.
    document = json.loads(json.dumps(_document(shape, release, tracker)))
    files = {"compose.yaml": yaml.safe_dump(document, sort_keys=False, default_flow_style=None)}
    if shape.source == "built":
        exposed = "EXPOSE 8000\n" if shape.port == "image" else ""
        files["shop/Dockerfile"] = (
            f'FROM localhost/runtime:1\n{exposed}CMD ["shop", "serve"]\nCOPY app /app\n'
        )
        files |= {f"shop/app/{path}": text for path, text in code_files(release.code).items()}
    if shape.database == "built":
        files["db/Dockerfile"] = (
            f"FROM localhost/postgres:{release.database}\n"
            "COPY init.sql /docker-entrypoint-initdb.d/\n"
        )
        files["db/init.sql"] = "CREATE EXTENSION citext;\n"
    if shape.front:
        files["nginx.conf"] = nginx_settings(shape)
    return files


def nginx_settings(shape: ProjectShape) -> str:
    """Return the text of nginx.conf."""
    lines = [_OWN_HTTPS if shape.front == "https" else "listen 80;"]
    if shape.assets:
        lines.append("location /assets/ { root /srv/public; }")
    if shape.has_uploads:
        lines.append("location /uploads/ { root /srv; }")
    lines.append("location / { proxy_pass http://web:8000; proxy_set_header Host $host; }")
    return _NGINX.format("\n    ".join(lines))


def _document(shape: ProjectShape, release: DrawnRelease, tracker: str) -> dict[str, Any]:
    services = _code_services(shape, release)
    if shape.has_database_server:
        services["db"] = _database(shape, release)
    if shape.backup:
        services["backup"] = _backup(shape, release)
    if shape.front == "https":
        mounts = ["./certbot/conf:/etc/letsencrypt:rw", "./certbot/www:/var/www/certbot"]
        services["certbot"] = {"image": "localhost/certbot:1", "volumes": mounts}
    for service in services.values():
        service["environment"] = service.get("environment", {}) | {"TRACKER": tracker}
    if shape.front:
        services["nginx"] = _nginx(shape)
    if shape.has_frontend:
        services |= _frontend(shape, release, services["nginx"])
    for service in services.values():
        service.setdefault("restart", "unless-stopped")
    sources = (m.partition(":")[0] for each in services.values() for m in each.get("volumes", ()))
    return {
        "name": "shop",
        "services": {name: {k: v for k, v in s.items() if v} for name, s in services.items()},
        "volumes": {name: {} for name in sources if not name.startswith(".")},
    }


def _code_services(shape: ProjectShape, release: DrawnRelease) -> dict[str, Service]:
    code = _code(shape, release)
    services = {}
    if shape.migration == "service":
        services["migrate"] = code | {"command": "shop migrate", "restart": "no"}
        migrated = {"migrate": {"condition": "service_completed_successfully"}}
        code["depends_on"] = code["depends_on"] | migrated
    services["web"] = code | _web(shape, release)
    if shape.assets == "web":
        services["web"]["volumes"] = [*code["volumes"], _assets_mount(shape)]
    if shape.worker:
        worker = services["worker"] = code | {"command": "shop work"}
        if shape.source == "ci-each":
            worker["image"] = f"holdfast.internal/{ci_images(shape, release.code)[1]}"
        if shape.worker == "long-jobs":
            worker["stop_grace_period"] = "15m"
        if shape.worker == "recycling":
            worker["environment"] = code["environment"] | {"RECYCLE_S": RECYCLE_S}
            worker["restart"] = "always"
    if shape.scheduler:
        scheduler = services["scheduler"] = code | {"command": "shop schedule"}
        if shape.scheduler == "lingering":
            scheduler["environment"] = code["environment"] | {"LINGER_S": 3600}
    return services


def _code(shape: ProjectShape, release: DrawnRelease) -> Service:
    """Return what all services of the code share."""
    environment: dict[str, object] = {"START_S": 3} if shape.starts_slowly else {}
    volumes, dependencies = [], {}
    if shape.has_uploads:
        environment["UPLOADS"] = _UPLOADS
        volumes.append(f"uploads:{_UPLOADS}")
    if shape.assets == "all":
        volumes.append(_assets_mount(shape))
    if shape.database == "sqlite":
        environment["DATABASE_URL"] = "sqlite:///app/data/db.sqlite3"
        volumes.append("data:/app/data")
    if shape.has_database_server:
        environment["DATABASE_URL"] = "postgres://db:5432/shop"
        state = "healthy" if shape.has_database_check else "started"
        dependencies["db"] = {"condition": f"service_{state}"}
    if shape.migration:
        environment["MIGRATES"] = "1"
        environment["DATABASE_WAIT_S"] = 0 if shape.has_database_check else 120
    images = ci_images(shape, release.code)
    source = {"image": f"holdfast.internal/{images[0]}"} if images else {"build": "shop"}
    return source | {"environment": environment, "volumes": volumes, "depends_on": dependencies}


def _assets_mount(shape: ProjectShape) -> str:
    return f"assets:{_STATIC_ROOT if shape.filler else '/app/public'}"


def _web(shape: ProjectShape, release: DrawnRelease) -> Service:
    # A failure ends the watch, so a long one costs nothing and leaves a busy machine enough time.
    good_s = RECYCLE_S + 3 if shape.worker == "recycling" else 3
    monitor = f"{good_s if release.kind.is_good else 120}s"
    web: Service = {"deploy": {"update_config": {"monitor": monitor}}}
    if shape.replicas > 1:
        web["deploy"]["replicas"] = shape.replicas
    if shape.port == "file":
        is_published = not shape.front and shape.replicas == 1
        web |= {"ports": ["80:8000"]} if is_published else {"expose": [8000]}
    if shape.has_check:
        web["healthcheck"] = _health_check("shop", "check")
    if shape.migration == "command":
        web["x-holdfast"] = {"release": "shop migrate"}
    if shape.filler == "start":
        web["command"] = f"shop start {_STATIC_ROOT}"
    return web


def _health_check(*command: str) -> dict[str, object]:
    # Each check starts a process, so a shorter interval would take much of the suite's time.
    return {"test": ["CMD", *command], "interval": "6s", "timeout": "20s", "retries": 10}


def _database(shape: ProjectShape, release: DrawnRelease) -> Service:
    image = {"image": f"localhost/postgres:{release.database}"}
    return ({"build": "db"} if shape.database == "built" else image) | {
        "environment": {"POSTGRES_DB": "shop", "POSTGRES_PASSWORD": "example"},
        "volumes": [f"data:{_DATA}"],
        "healthcheck": shape.has_database_check and _health_check("pg_isready"),
    }


def _backup(shape: ProjectShape, release: DrawnRelease) -> Service:
    if shape.backup == "dump":
        return {
            "image": f"localhost/postgres:{release.database}",
            "command": "pg_dump",
            "environment": {"DATABASE_URL": "postgres://db:5432/shop"},
            "volumes": ["backups:/backups"],
            "depends_on": ["db"],
        }
    sources = {"data": shape.database, "uploads": shape.has_uploads}
    mounts = [f"{name}:/source/{name}:ro" for name, exists in sources.items() if exists]
    return {"image": "localhost/volume-backup:1", "volumes": [*mounts, "backups:/backups"]}


def _nginx(shape: ProjectShape) -> Service:
    ports, volumes = ["80:80"], ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    if shape.front == "https":
        ports.append("443:443")
        volumes += ("./certbot/conf:/etc/letsencrypt:ro", "./certbot/www:/var/www/certbot:ro")
    if shape.assets:
        volumes.append("assets:/srv/public:ro")
    if shape.has_uploads:
        volumes.append("uploads:/srv/uploads:ro")
    image = "localhost/nginx:1.28"
    return {"image": image, "ports": ports, "volumes": volumes, "depends_on": ["web"]}


def _frontend(shape: ProjectShape, release: DrawnRelease, nginx: Service) -> dict[str, Service]:
    """Return the frontend, and the team's image of nginx, which could write to its volumes."""
    images = (f"holdfast.internal/{name}" for name in ci_images(shape, release.code)[-2:])
    copier = {"command": "cp -r /app/public/. /output/", "volumes": ["assets:/output"]}
    frontend = {"image": next(images), "restart": ""} | copier
    volumes = [each.removesuffix(":ro") for each in nginx["volumes"] if not each.startswith(".")]
    nginx = nginx | {"image": next(images), "volumes": volumes}
    if shape.filler == "awaited-copier":
        nginx["depends_on"] = {
            "web": {"condition": "service_started"},
            "frontend": {"condition": "service_completed_successfully"},
        }
    return {"frontend": frontend, "nginx": nginx}
