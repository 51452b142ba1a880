#!/usr/bin/env bash
# Copies the manual from a checkout into the package's folder of documents: docs.sh CHECKOUT FOLDER.
#
# Messages name a page as /usr/share/doc/keepone/how-to/PAGE.md, so the contents of docs/ move up by one level.
# The manual's index is README.md there, and the project's README is about.md. Links are rewritten to
# match, and those to files that the package does not contain lead to the repository.
set -euo pipefail
checkout=$1 folder=$2
repository=$(sed -n 's/^Homepage: //p' "$(dirname "$0")/control")/blob/main

# relink FILE OLD NEW rewrites the links that pass through the top of the checkout. OLD is the file's
# relative path to that top, and NEW its path to the top of the folder.
relink() {
	OLD=$2 NEW=$3 REPOSITORY=$repository perl -pi -e '
		sub moved {
			my ($target) = @_;
			return "$ENV{NEW}$1" if $target =~ m{^docs/(.*)} || $target =~ m{^(CHANGELOG\.md.*)};
			return "$ENV{NEW}about.md$1" if $target =~ m{^README\.md(.*)};
			return "$ENV{REPOSITORY}/$target";
		}
		s{(\]\(|src=")\K\Q$ENV{OLD}\E(?![a-z]+:|#)([^)"\s]+)}{moved($2)}ge
	' "$1"
}

mkdir -p "$folder"
cp -r "$checkout/docs/." "$folder"
find "$folder" -name '*.md' -printf '%d %p\n' | while read -r depth page; do
	up=
	for ((level = 1; level < depth; level++)); do up+=../; done
	relink "$page" "../$up" "$up"
done
# Messages and files of released versions name these pages.
while read -r named page; do
	ln -sf "$page" "$folder/$named"
done <<END
administration.md how-to/configuration.md
adoption.md how-to/adopt.md
ceph.md how-to/ceph.md
cluster-document.md reference/settings.md
fencing.md how-to/fencing.md
lun.md how-to/luns.md
luns.md how-to/luns.md
nodes.md how-to/repair-a-node.md
notifications.md how-to/notifications.md
operations.md how-to/nodes.md
pacemaker.md how-to/pacemaker.md
power.md how-to/ups.md
settings.md reference/settings.md
uninstall.md how-to/uninstall.md
upgrade.md how-to/upgrade.md
ups.md how-to/ups.md
volumes.md how-to/volumes.md
web.md how-to/web.md
END
cp "$checkout/README.md" "$folder/about.md"
cp "$checkout/CHANGELOG.md" "$folder/"
relink "$folder/about.md" '' ''
relink "$folder/CHANGELOG.md" '' ''
