#!/usr/bin/env bash
# Builds the files of a release in build/release: release.sh TAG, such as v0.5.0. They are the package, its static
# command line for `keepone assess`, the notes and SHA256SUMS.
# The package is built twice, in two clones of the tag with empty build caches, and both must be identical.
set -euo pipefail
cd "$(dirname "$0")/.."
fail() {
	echo "make release: $1" >&2
	exit 1
}

tag=${1:-}
[[ $tag =~ ^v[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "TAG is '$tag', expected a version such as v0.5.0"
version=${tag#v}
commit=$(git rev-parse --quiet --verify "refs/tags/$tag^{commit}") || fail "there is no tag $tag. Create it: git tag $tag"
tagged() { git show "$commit:$1"; }

declared=$(tagged pkg/base/version/version.go | sed -n 's/^var Version = "\(.*\)"/\1/p')
[ "$declared" = "$version" ] || fail "pkg/base/version/version.go of $tag has the version $declared"
[[ $(tagged packaging/deb/changelog) == "keepone ($version) "* ]] || fail "packaging/deb/changelog of $tag does not begin with $version"
changelog=$(tagged CHANGELOG.md | tr -d '\r')
heading=$(grep -m 1 '^## ' <<<"$changelog") || true
[[ $heading == "## $version ("* ]] || fail "CHANGELOG.md of $tag begins with '$heading', expected '## $version (DATE)'"
notes=$(awk '/^## / { section++; next } section == 1' <<<"$changelog")
[ -n "$notes" ] || fail "CHANGELOG.md of $tag lists no change for $version"

# Programs run with newer libraries than those they were linked against, so the package is built on the oldest release.
target=packages folder=build/bookworm
if grep -qx VERSION_CODENAME=bookworm /etc/os-release; then target=deb folder=build; fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf build/release
# Only the tag determines the package.
unset GOFLAGS CGO_CFLAGS CGO_LDFLAGS MAKEFLAGS SOURCE_DATE_EPOCH VERSION
umask 022
for clone in first second; do
	echo "building $tag for the $clone time"
	git clone --quiet --no-checkout . "$work/$clone"
	git -C "$work/$clone" checkout --quiet --detach "$commit"
	GOCACHE=$work/$clone.cache make --no-print-directory -C "$work/$clone" $target >"$work/log" 2>&1 || {
		tail -30 "$work/log" >&2
		fail "the build has failed"
	}
done
packages=("$work"/{first,second}/"$folder/keepone_$version"_*.deb)
if ! cmp --quiet "${packages[@]}"; then
	mkdir -p build
	cp "${packages[0]}" build/unequal-1.deb
	cp "${packages[1]}" build/unequal-2.deb
	fail "two builds of $tag differ. Compare them: diffoscope build/unequal-1.deb build/unequal-2.deb"
fi

mkdir -p build/release
cp "${packages[0]}" build/release/
printf '# keepone %s\n%s\n\nBuilt from commit %s with %s on Debian 12.\n' "$version" "$notes" "$commit" "$(go env GOVERSION)" >build/release/NOTES.md
dpkg-deb --extract "${packages[0]}" "$work/files"
install "$work/files/usr/sbin/keepone" "build/release/keepone-linux-$(dpkg-deb --field "${packages[0]}" Architecture)"
install -m 644 "$work/files/usr/share/doc/keepone"/third-party-notices.txt* build/release/
(cd build/release && sha256sum -- *.deb keepone-linux-* third-party-notices.txt* >SHA256SUMS)
echo "both builds are identical"
ls -d build/release/*
