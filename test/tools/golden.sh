#!/usr/bin/env bash
# Prints those of the given packages whose tests write their expected output with GOLDEN=write.
# A test reads the variable itself, or imports a package that does.
set -euo pipefail
cd "$(dirname "$0")/../.."
module=$(go list -m)

packages_of() { xargs -r dirname | sed "s|^|$module/|" | sort -u; }
readers=$(grep -rlF --include='*.go' '"GOLDEN"' cmd fencing packaging pkg resource-agents test)
tests=$(sed -n '/_test\.go$/p' <<<"$readers" | packages_of)
helpers=$(sed '/_test\.go$/d' <<<"$readers" | packages_of)

# go list calls the test program of a package PACKAGE.test.
go list -test -f '{{.ImportPath}} {{join .Deps " "}}' "$@" | while read -r program imports; do
	[[ $program == *.test ]] || continue
	package=${program%.test}
	if grep -qxF "$package" <<<"$tests"; then
		echo "$package"
		continue
	fi
	for helper in $helpers; do
		if [[ " $imports " == *" $helper "* ]]; then
			echo "$package"
			break
		fi
	done
done
