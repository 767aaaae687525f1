# shellcheck shell=sh
# Shared functions that the commands in bin/ source. Sets ROOT and PYTHON.

ROOT=$(cd "$(dirname "$0")/.." && pwd)
PYTHON=$ROOT/.venv/bin/python
# Debian leaves these out of the PATH of ordinary users, and of root after a plain `su`.
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin

say() { printf 'holdfast: %s\n' "$*" >&2; }

# Print the first Python 3.11 or newer that can create a virtual environment. The system Python is
# preferred because distributions build it with profile-guided optimization, unlike pyenv and
# similar tools. A control node serves about 12% more requests on it.
find_python() {
    for candidate in /usr/bin/python3.1[123] python3.13 python3.12 python3.11 python3.14 python3; do
        if command -v "$candidate" >/dev/null 2>&1 &&
            "$candidate" -Ic 'import sys, ensurepip; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
            command -v "$candidate"
            return
        fi
    done
}

# Print the packages with Python 3.11 or newer for the system that the os-release file $1 describes.
# The python3 of Ubuntu 22.04 is 3.10.
python_packages() {
    if grep -qsx UBUNTU_CODENAME=jammy "$1"; then
        echo python3.11 python3.11-venv
    else
        echo python3 python3-venv
    fi
}

# Print the privileges that pods need and this process lacks, if any.
missing_privileges() { sh "$ROOT/cli/cluster/privileges.sh"; }

# Run apt-get without questions and without restarting services. Show its output only if it fails.
apt_get() {
    log=$(mktemp) status=0
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
        http_proxy=${http_proxy:-${HTTP_PROXY:-}} https_proxy=${https_proxy:-${HTTPS_PROXY:-}} \
        no_proxy=${no_proxy:-${NO_PROXY:-}} \
        apt-get --yes -o DPkg::Lock::Timeout=300 "$@" >"$log" 2>&1 </dev/null || status=$?
    [ "$status" = 0 ] || tail -n 15 "$log" >&2
    rm -f "$log"
    return "$status"
}

# Install Debian packages, but not if apt would remove another one. Recommended packages are left
# out, because wireguard-tools recommends a kernel. Without root or apt, print instructions and exit.
install_packages() {
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
        say "missing system packages: $*"
        say "on Debian or Ubuntu, run as root: apt-get install --no-remove --no-install-recommends $*"
        say "elsewhere, install your system's packages of the same names"
        exit 1
    fi
    say "installing system packages: $*"
    # Holdfast runs its own HAProxy, so the service that the package starts is not wanted.
    case " $* " in
    *" haproxy "*) systemctl is-active --quiet haproxy.service 2>/dev/null || stop_haproxy=yes ;;
    esac
    apt_get update || true # The existing lists may still do.
    if ! apt_get install --no-remove --no-install-recommends --no-install-suggests \
        -o Dpkg::Options::=--force-confold "$@"; then
        say "apt-get could not install them; see its output above"
        exit 1
    fi
    [ -z "${stop_haproxy:-}" ] || systemctl disable --quiet --now haproxy.service 2>/dev/null || true
}

# Put Debian 13's newest HAProxy into .venv, or give up after $1 seconds.
fetch_haproxy() {
    say "fetching HAProxy from Debian 13 into .venv"
    (cd "$ROOT" && exec timeout "$1" "$PYTHON" -S -m bundle.clone_haproxy </dev/null)
}

# Succeed if this machine has a HAProxy other than 3.0, or has none and the distribution that the
# os-release file $1 describes has an older one, unless fetching it was tried in the last week.
should_fetch_haproxy() {
    [ -z "$(find "$ROOT/.venv/haproxy-tried" -mtime -7 2>/dev/null)" ] || return 1
    case $(haproxy -v 2>/dev/null) in
    "HAProxy version 3.0"[!0-9]*) return 1 ;;
    "HAProxy version "[0-9]*) return 0 ;;
    esac
    grep -Eqsx '(VERSION|UBUNTU|DEBIAN)_CODENAME=(bookworm|jammy|noble)' "$1"
}

# Run `environment $1`, and meanwhile fetch or refresh HAProxy if that is due.
environment_with_haproxy() {
    if should_fetch_haproxy /etc/os-release; then
        [ -x "$PYTHON" ] || create_environment
        {
            fetch_haproxy 120 || say "continuing, though HAProxy was not fetched: bin/update-haproxy tries again"
            touch "$ROOT/.venv/haproxy-tried"
        } &
    fi
    environment "$1"
    wait
}

# Try once to install HAProxy, unless .venv has it. Only Ingresses and Gateways need it.
offer_haproxy() {
    [ ! -x "$ROOT/.venv/libexec/haproxy" ] || return 0
    [ ! -e "$ROOT/.venv/haproxy-offered" ] || return 0
    [ -n "$(missing_packages haproxy:haproxy)" ] || return 0
    (install_packages haproxy) || say "continuing: only Ingresses and Gateways need haproxy"
    [ "$(id -u)" != 0 ] || : >"$ROOT/.venv/haproxy-offered"
}

# offer_packages NAME FEATURES COMMAND:PACKAGE...: try once to install what only FEATURES need.
offer_packages() {
    marker=$ROOT/.venv/$1-offered features=$2
    shift 2
    [ ! -e "$marker" ] || return 0
    packages=$(missing_packages "$@")
    [ -n "$packages" ] || return 0
    # shellcheck disable=SC2086
    (install_packages $packages) || say "continuing: only $features need them"
    [ "$(id -u)" != 0 ] || : >"$marker"
}

# For each command:package argument, print the package if the command is missing. The part before
# the colon can also be the absolute path of a file.
missing_packages() {
    for pair in "$@"; do
        case $pair in
        /*) [ -e "${pair%%:*}" ] ;;
        *) command -v "${pair%%:*}" >/dev/null 2>&1 ;;
        esac || printf '%s ' "${pair##*:}"
    done
}

# For each command:package argument, install the package if the command is missing.
require_packages() {
    packages=$(missing_packages "$@")
    # shellcheck disable=SC2086
    [ -z "$packages" ] || install_packages $packages
}

# Unpack a static busybox, which the built-in images are made of, unless the machine's own at $1 is
# one. Installing the package busybox-static would remove the package busybox.
require_static_busybox() {
    copy=$ROOT/.venv/libexec/busybox
    if [ -x "$copy" ] || { [ -x "$1" ] && ! ldd "$1" 2>/dev/null | grep -q '=>'; }; then
        return 0
    fi
    say "unpacking the package busybox-static in .venv, because $1 is not a static program"
    mkdir -p "${copy%/*}"
    unpacked=$(mktemp -d "$copy.XXXXXX")
    (
        command -v apt-get >/dev/null 2>&1 && cd "$unpacked" || exit
        apt_get download busybox-static 2>/dev/null ||
            { apt_get update; apt_get download busybox-static; } || exit
        # The program is in /bin up to Debian 12, and in /usr/bin since.
        dpkg-deb --extract ./*.deb . && mv "$(find . -type f -path '*/bin/busybox')" "$copy"
    ) || say "the package is not available: copy a statically linked busybox to $copy"
    rm -rf "$unpacked"
    [ -x "$copy" ] || exit 1
}

# Install what pods need, and what the further command:package arguments name.
require_pod_packages() {
    # shellcheck disable=SC2046
    require_packages $(cat "$ROOT/bin/packages") "$@"
    require_static_busybox /bin/busybox
}

create_environment() {
    base=$(find_python)
    if [ -z "$base" ] && command -v apt-get >/dev/null 2>&1; then
        # shellcheck disable=SC2046
        install_packages $(python_packages /etc/os-release)
        base=$(find_python)
    fi
    [ -n "$base" ] || { say "Python 3.11 or newer is needed, and none was found"; exit 1; }
    say "creating the virtual environment in .venv"
    if ! "$base" -Ic 'import sys; sys.exit(sys.version_info >= (3, 15))'; then
        say "pip must compile numpy for this Python, which is slow; it need not for 3.11 to 3.14"
    elif [ "$(uname -sm)" = "Darwin x86_64" ]; then
        say "pip must compile cryptography for an Intel Mac, which needs Rust and Xcode's tools"
    fi
    "$base" -Im venv "$ROOT/.venv"
}

pip_install() {
    [ -x "$PYTHON" ] || create_environment
    "$PYTHON" -Pm pip install --quiet --disable-pip-version-check --no-deps "$@" >&2 || {
        say "pip could not install the packages; see its output above"
        exit 1
    }
}

# Bring the virtual environment up to date. `environment run` installs the locked packages that
# build and run Holdfast, and `environment dev` adds the test and lint tools. Holdfast itself is
# reinstalled when pyproject.toml, hatch_build.py or a .proto file has changed.
environment() {
    case ${1:-run} in dev) lock=dev ;; *) lock=bundle ;; esac
    wanted=$(cat "$ROOT"/requirements/*.txt | cksum)
    if [ "$(cat "$ROOT/.venv/holdfast-lock-$lock" 2>/dev/null)" != "$wanted" ]; then
        say "installing the Python packages of Holdfast (about a minute)"
        rm -f "$ROOT"/.venv/holdfast-lock-*
        pip_install --require-hashes --requirement "$ROOT/requirements/$lock.txt"
        for name in bundle "$lock"; do printf '%s' "$wanted" >"$ROOT/.venv/holdfast-lock-$name"; done
    fi
    wanted=$(cat "$ROOT/pyproject.toml" "$ROOT/hatch_build.py" "$ROOT"/proto/holdfast/api/*/*/*.proto | cksum)
    if [ "$(cat "$ROOT/.venv/holdfast-run" 2>/dev/null)" != "$wanted" ]; then
        say "building Holdfast"
        # An isolated build would download build tools that are not locked.
        pip_install --no-build-isolation --editable "$ROOT"
        printf '%s' "$wanted" >"$ROOT/.venv/holdfast-run"
    fi
}
