#!/bin/sh
# earlier_use.sh ADDRESS: set a test machine up as its owner did before Holdfast came.
set -eu
address=$1
export DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
apt-get update
apt-get install --yes --no-install-recommends docker-ce ufw needrestart busybox

printf '[Match]\nName=eth0\n[Network]\nAddress=%s/24\nGateway=%s.1\nIPv6AcceptRA=no\n' \
    "$address" "${address%.*}" >/etc/systemd/network/eth0.network
# systemd-networkd 252 loops if it finds its address without the broadcast address.
ip -4 address flush dev eth0
systemctl enable --now systemd-networkd

ufw logging off
ufw allow 22/tcp
ufw allow 8001/tcp
ufw --force enable

mkdir -p /srv/site /etc/docker
echo earlier >/srv/site/index.html
for port in 8001 8002; do
    systemd-run --unit="site-$port" busybox httpd -f -p "$port" -h /srv/site
done

# The root file system is an overlay already.
echo '{"storage-driver": "vfs"}' >/etc/docker/daemon.json
groupadd --system docker
systemctl enable --now containerd docker
# shellcheck disable=SC2046
tar --create --dereference /bin/busybox /srv/site $(ldd /bin/busybox | grep -o '/[^ ]*') |
    docker import - site
docker run --detach --name=site --publish=8000:80 site /bin/busybox httpd -f -h /srv/site
