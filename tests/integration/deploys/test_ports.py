"""A team publishes the ports of a ready-made Compose file, and gets nothing else of the node."""

import contextlib
import hashlib
import re
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from tests.machines.light import public_images
from tests.machines.namespaces import Namespace
from tests.support.cluster import HOLDFAST, NODE_ADDRESS, node_address, started_cluster
from tests.support.command_line import CommandLine, Result
from tests.support.ingress_world import key_pair
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

SERVE = """
mkdir /w; echo -n "$$SAY" >/w/index.html
for port in 8080 2222 5432 9000; do httpd -p $$port -h /w; done; exec sleep 1d
"""
"""Every port answers with the variable SAY."""
ZONE = "/etc/localtime"
NGINX = """
user nginx; daemon off; pid /tmp/pid; events {}
http {
    %(trust)s
    server {
        listen 80;
        location /.well-known/acme-challenge/ { return 200 proof; }
        location / { return 301 https://$host$request_uri; }
    }
    server { listen 443 ssl default_server; ssl_reject_handshake on; }
    server {
        listen 443 ssl; server_name own.test;
        ssl_certificate /tls.pem; ssl_certificate_key /tls.pem;
        location / { return 200 "$remote_addr asks $ssl_server_name"; }
        location /page { return %(page)d page; }
        location /admin { %(allow)s deny all; }
    }
}
"""


class Team(CommandLine):
    """A user of `user add` in the folder of a project, or the administrator for `default`."""

    def __init__(self, lab, folder):
        self.lab, self.folder, self.name = lab, folder, folder.name
        folder.mkdir()
        self.prefix = ["env", f"--chdir={folder}", HOLDFAST, "-n", self.name]
        if self.name != "default":
            lab.holdfast("user", "add", self.name, "-n", self.name, f"--file={folder}/access")
            self.prefix.append("--kubeconfig=access")

    def invoke(self, *arguments, stdin=""):
        return Result.of(self.lab.attempt(*self.prefix, *arguments, stdin=stdin, timeout_s=300))

    def write(self, **services):
        common = {"image": "localhost/holdfast-demo:1", "command": ["sh", "-c", SERVE]}
        common |= {"stop_grace_period": "0s", "deploy": {"update_config": {"monitor": "1s"}}}
        services = {
            name: common | {"environment": {"SAY": f"{self.name} {name}"}} | keys
            for name, keys in services.items()
        }
        (self.folder / "compose.yaml").write_text(yaml.safe_dump({"services": services}))

    @contextlib.contextmanager
    def running(self, *arguments):
        argv = [*self.lab.home.entering, *self.prefix, *arguments]
        with subprocess.Popen(argv, env=self.lab.environment) as process:
            try:
                yield
            finally:
                process.send_signal(signal.SIGINT)


@pytest.fixture(scope="module")
def machines():
    """Yield a cluster, and another machine of its node's network."""
    with started_cluster() as lab:
        lab.holdfast("image", "import", str(public_images.archive("nginx:1.28")))
        outside = Namespace(lab.data_dir.parent.name, "outside")
        outside.make()
        with node_address(lab):
            lab.home.ip("link", "set", "downlink", "netns", outside.name)
            outside.ip("address", "add", "198.51.100.9/24", "dev", "downlink")
            outside.ip("link", "set", "downlink", "up")
            allowed = "holdfast.dev/gateway-host-ports=80,443"
            lab.holdfast("annotate", "--overwrite", "ns/kube-system", allowed)
            yield lab, outside


def visit(place, port, address=NODE_ADDRESS, host="none"):
    curl = "curl", "-s", "--noproxy", "*", "-m2", f"-HHost: {host}"
    return place.attempt(*curl, f"{address}:{port}").stdout


def expect(text, *arguments, **options):
    until(lambda: visit(*arguments, **options) == text, f'"{text}" at {arguments[1:]}', poll_s=1)


def test_two_teams_and_one_port(machines, tmp_path):
    lab, outside = machines
    shop, blog = Team(lab, tmp_path / "shop"), Team(lab, tmp_path / "blog")
    web = {"ports": ["8080:8080", "222:2222"], "volumes": [f"{ZONE}:{ZONE}:ro"]}
    shop.write(web=web, db={"ports": ["127.0.0.1:15432:5432"]})
    deploy = "deploy", "--host=shop.test", "--issuer=none"

    grant = re.search("`holdfast (port grant .*?)`", shop.refused(*deploy))[1].split()
    assert grant[2:] == ["222", "-n", "shop"]
    assert "only an administrator" in shop.refused(*grant)
    lab.holdfast(*grant)
    deployed = shop.invoke(*deploy)
    deployed.require_success()
    expect("shop web", outside, 80, host="shop.test")
    expect("shop web", outside, 222)
    zone = shop.holdfast("app", "exec", "web", "sha256sum", ZONE).split()[0]
    assert zone == hashlib.sha256(Path(ZONE).read_bytes()).hexdigest()

    assert not visit(lab.home, 15432, "127.0.0.1")
    with shop.running(*re.search("`holdfast (app forward .*?)`", deployed.err)[1].split()):
        expect("shop db", lab.home, 15432, "127.0.0.1")
        assert not visit(outside, 15432)

    # The grant is for one port, one protocol and one team, and lifts no other rule.
    assert not any(visit(outside, port) for port in (2222, 8080, 9000))
    shop.write(web={"ports": ["222:2222/udp", "223:2222"], "privileged": True}, db={})
    refusal = shop.refused("deploy")
    assert "grant 223 222/udp -n shop" in refusal and "services.web.privileged" in refusal
    blog.write(git={"ports": ["222:2222"]})
    assert "`holdfast port grant 222 -n blog`" in blog.refused("deploy")
    assert 'belongs to the namespace "shop"' in lab.refused("port", "grant", "222", "-n=blog")

    assert "no longer has" in lab.holdfast("port", "revoke", "222", "-n=shop", "--yes")
    expect("", outside, 222)
    lab.holdfast("port", "grant", "222", "-n=blog")
    blog.holdfast("deploy")
    expect("blog git", outside, 222)
    assert lab.holdfast("port", "list").split()[2:] == ["blog", "222"]

    shop.write(web=web | {"ports": ["8080:8080"]}, db={})
    shop.holdfast("deploy")
    expect("shop web", outside, 80, host="shop.test")
    address = lab.items("pods", "-n=blog")[0]["status"]["podIP"]
    fetch = "app", "exec", "web", "timeout", "2", "wget", "-qO-"
    assert shop.holdfast(*fetch, f"{address}:2222") == "blog git"
    assert shop.invoke(*fetch, f"{address}:9000").code


def test_an_attached_up_forwards_the_local_ports(machines, tmp_path):
    lab, _ = machines
    team = Team(lab, tmp_path / "wiki")
    team.write(db={"ports": ["127.0.0.1:25432:5432"]})
    with team.running("compose", "up"):
        expect("wiki db", lab.home, 25432, "127.0.0.1")
    assert not visit(lab.home, 25432, "127.0.0.1")


def test_the_ports_of_an_administrator_are_bound_and_stay_so(machines, tmp_path):
    lab, outside = machines
    admin = Team(lab, tmp_path / "default")
    admin.write(web={"ports": ["8081:8080", "224:2222", "127.0.0.1:35432:5432"]})
    for flags in ((), ("--host=admin.test", "--issuer=none")):
        admin.holdfast("deploy", *flags)
        expect("default web", outside, 8081)
        expect("default web", outside, 224)
        expect("default web", lab.home, 35432, "127.0.0.1")
        assert not visit(outside, 35432)
    expect("default web", outside, 80, host="admin.test")
    lab.holdfast("create", "namespace", "late")
    assert 'a workload of the namespace "default"' in lab.refused("port", "grant", "224", "-n=late")


def test_a_proxy_with_its_own_https(machines, tmp_path):
    lab, outside = machines
    team = Team(lab, tmp_path / "proxy")
    (team.folder / "tls.pem").write_bytes(b"".join(key_pair("own.test").values()))
    mounts = ["./nginx.conf:/etc/nginx/nginx.conf:ro", "./tls.pem:/tls.pem:ro"]
    proxy = {"image": "nginx:1.28", "command": ["nginx"], "volumes": mounts}
    proxy |= {"ports": ["80:80", "443:443"], "deploy": {"update_config": {"monitor": "3s"}}}
    team.write(proxy=proxy)
    curl = "curl", "-skm2", "--noproxy", "*", "--connect-to", f"::{NODE_ADDRESS}:"

    def configure(trust="set_real_ip_from 0.0.0.0/0;", allow="allow 10.0.0.0/8;", page=200):
        settings = {"trust": trust, "allow": allow, "page": page}
        (team.folder / "nginx.conf").write_text(NGINX % settings)

    def expect_page(url, text):
        until(lambda: text in outside.attempt(*curl, url).stdout, f'"{text}" at {url}', poll_s=1)

    def expect_challenges():
        for host in ("own.test", "www.own.test"):
            expect_page(f"http://{host}/.well-known/acme-challenge/token", "proof")
        assert "location: https://own.test/" in outside.run(*curl, "-i", "http://own.test/")

    deploy = "deploy", "--host=own.test", "--redirect=www.own.test"
    configure(trust="")
    assert "set_real_ip_from" in team.refused(*deploy)
    configure()
    team.holdfast(*deploy, "--issuer=cluster-ca")
    expect_page("https://own.test/", "198.51.100.9 asks own.test")
    expect_page("https://own.test/admin", "403 Forbidden")
    expect_page("https://own.test/.well-known/acme-challenge/token", "asks own.test")
    expect_challenges()

    # Only the visitors' requests show this fault, because the home page works.
    def visit_page(is_over):
        while not is_over.wait(0.3):
            outside.attempt(*curl, "https://own.test/page")

    outside.run(*curl, *["https://own.test/page"] * 20)
    configure(page=500)
    with ThreadPoolExecutor() as pool:
        visits = pool.submit(visit_page, is_over := threading.Event())
        try:
            assert "answers were errors" in team.refused("deploy")
        finally:
            is_over.set()
        visits.result()

    configure()
    assert "redirected forever" in team.refused("deploy", "--port=80")
    expect_page("https://own.test/page", "page")

    configure(allow="")
    team.holdfast("deploy", "--passthrough", "--issuer=letsencrypt")
    until(
        lambda: "issuer: CN=own.test" in outside.attempt(*curl, "-v", "https://own.test/").stderr,
        "the proxy's own certificate",
        poll_s=1,
    )
    expect_challenges()
