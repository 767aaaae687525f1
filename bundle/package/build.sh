#!/bin/sh
# Build holdfast.deb in the unpacked bundle that holds this script, and change nothing elsewhere.
set -eu
cd -- "$(dirname "$0")"
if ! /usr/bin/python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))' 2>/dev/null; then
    echo "Cannot build Holdfast's package: /usr/bin/python3 is missing or older than 3.10" >&2
    exit 1
fi
trap 'rm -rf work' EXIT
mkdir -p work
ln -sfn ../release/lib/python3.11/site-packages/holdfast work/holdfast
XDG_CACHE_HOME=$PWD/work TMPDIR=$PWD/work PYTHONPATH=.:work \
    /usr/bin/python3 -BS -X utf8 -m bundle.package.on_target
