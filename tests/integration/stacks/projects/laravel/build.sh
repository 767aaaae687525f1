#!/bin/sh
# Does what a bundler and `artisan storage:link` would: the stylesheet's name has its digest.
set -eu
mkdir -p public/build bootstrap/cache storage/framework
name=/build/app-$(sha256sum release.txt | cut -c -8).css
echo "/* $(cat release.txt) */" >"public$name"
echo "{\"/app.css\": \"$name\"}" >public/mix-manifest.json
ln -s ../storage/app/public public/storage
