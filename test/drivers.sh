#!/usr/bin/env bash
# Runs the Go tests that `make check` leaves out, because they need real programs or the headers of Ceph and LXC:
# drivers.sh CLASS… with the classes short, ci and full of test/slow.txt. test/run.sh calls it.
# If NO_LAB contains a reason, the tests are only recorded as skipped.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
. test/prepare.sh

# The lines are "./PACKAGE TEST".
tests=$(grep -rlE --include='*_test.go' '^//go:build (lab|cgo|cgo && lab)$' pkg cmd test/mutants |
	xargs -r grep -HoE '^func Test\w+\(t ' | sed -E 's|^(.*)/[^/]*:func (\w+).*|./\1 \2|' | sort |
	awk -v wanted=" $* " '
		NR == FNR { if ($1 !~ /^#/) class[$2] = $1; next }
		{ own = ($2 in class) ? class[$2] : ($1 in class) ? class[$1] : "short" }
		index(wanted, " " own " ")' test/slow.txt -)
[ -n "$tests" ] || { echo "no tests of drivers found" >&2; exit 1; }
bound=$(make -s bound-packages)
tags="$(make -s ceph-tag),lab,${GO_TAGS:-}"

run_package() {
	local names cgo=0
	read -ra names < <(awk -v package="$1" '$1 == package { print $2 }' <<<"$tests" | xargs)
	if [ -n "${NO_LAB:-}" ]; then
		"$suite" skip "$1" "$NO_LAB" "${names[@]}"
		return
	fi
	[[ " $bound " != *" $1 "* ]] || cgo=1
	local IFS='|'
	CGO_ENABLED=$cgo "$suite" go-test -tags "$tags" -vet=off -count=1 -timeout 600s -run "^(${names[*]})\$" "$1"
}
export -f run_package
export suite tests bound tags
cut -d ' ' -f 1 <<<"$tests" | uniq | xargs -P 2 -I {} bash -c 'run_package {}'
