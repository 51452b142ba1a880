#!/usr/bin/env bash
# Downloads axe-core, which checks the accessibility of the web page, to build/axe.min.js. Debian has no package of it.
set -euo pipefail
cd "$(dirname "$0")/.."
version=4.14.2
sha256=e371a5d1ea99627ab4c1a55c4bcea983e309887f5e86d91472c28a56c84f4d5c
target=build/axe.min.js
if [ -s "$target" ] && head -c 100 "$target" | grep -qF "v$version"; then
	exit 0
fi
registry=${npm_config_registry:-https://registry.npmjs.org}
url=${registry%/}/axe-core/-/axe-core-$version.tgz
mkdir -p build
archive=$(mktemp)
trap 'rm -f "$archive" "$target.new"' EXIT
if ! curl --fail --silent --show-error --location --retry 3 --max-time 120 --output "$archive" "$url"; then
	echo "could not download axe-core $version. Set npm_config_registry to another npm registry" >&2
	exit 1
fi
if ! echo "$sha256  $archive" | sha256sum --check --status; then
	echo "the download of axe-core $version has a wrong checksum" >&2
	exit 1
fi
tar -xzOf "$archive" package/axe.min.js >"$target.new"
mv "$target.new" "$target"
