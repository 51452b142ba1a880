#!/usr/bin/env bash
# Runs tests, and prints how long each part took. The Makefile calls it, and sets the flags of the compiler.
#   run.sh                    what `make test` runs. With ALL=1 everything, and with FRONTEND the cases api/*
#   run.sh 'GLOB …'           only the lab cases that match
#   run.sh --ci [PART…]       what CI runs, or some of its parts
#   run.sh --others MINUTES [parts|namespaces|vm]
#                             what `make test` leaves out and has not passed on this code. 0 minutes: no deadline
set -uo pipefail
cd "$(dirname "$0")/.." || exit
. test/prepare.sh

refuse() {
	echo "$1"
	echo "0 passed, 1 failed, 0 skipped"
	exit 1
}
ci_parts='check bindings wording drivers sim vm lab'
mode=${1:-${ALL:+--all}}
[ -z "${KEEPONE_LAB_FRONTEND:-}" ] || mode=${mode:-api/*}
sets=(--test)
case $mode in
'') sets=(--short) ;;
--all | "adopt/*") ;;
--ci)
	unset FOR PARTS MAKEFLAGS # tests of the Makefile call make test themselves
	for name in "${@:2}"; do [[ " $ci_parts " == *" $name "* ]] || refuse "PARTS contains '$name', expected some of: $ci_parts"; done
	[ $# -eq 1 ] || ci_parts=${*:2}
	;;
--others)
	[[ ${2:-} =~ ^(0|[1-9][0-9]*)$ ]] || refuse "MINUTES is '${2:-}', expected a whole number"
	[[ ${3:-} =~ ^(parts|namespaces|vm)?$ ]] || refuse "ONLY is '$3', expected parts, namespaces or vm"
	;;
vm/*) exec make --no-print-directory test-vm CASE="$1" ;;
esac

log=$(mktemp -d)
declare -A running # the process group of each part that runs beside others
failed=()
remaining=() # what make test-others has left for its next run
interrupt() { # otherwise the next part would begin when this one has ended
	for group in "${running[@]}"; do kill -INT -- "-$group"; done 2>/dev/null
	wait
	exit 130
}
trap 'rm -rf "$log"' EXIT
trap interrupt INT

timed() { # name, command
	local began=$SECONDS status=0
	"${@:2}" || status=$?
	echo "share: $1 $((SECONDS - began)) s" >>"$log/shares"
	"$suite" part "$1" $((SECONDS - began)) $status
	return $status
}
part() { # name, command
	echo "== $1"
	timed "$@" | tee "$log/$1" || failed+=("$1")
}
begin() { # name, command: a part that runs beside the next ones, until finish
	set -m # gives it a process group, which Ctrl-C can end
	timed "$@" >"$log/$1" 2>&1 </dev/null &
	running[$1]=$!
	set +m
}
finish() { # name. It does nothing if that part has not begun
	[ -n "${running[$1]:-}" ] || return 0
	echo "== $1"
	wait "${running[$1]}" || failed+=("$1")
	unset "running[$1]"
	cat "$log/$1"
}

build() {
	install_and_build pure-programs "${sets[@]}" && test/axe.sh && build/keepone-lab sweep
}
check() { make check GO_TEST="$suite go-test"; }
lint_bound() {
	local tag bound
	tag=$(make -s ceph-tag)
	read -ra bound < <(make -s bound-packages)
	go vet -tags "$tag" "${bound[@]}" && go tool -modfile=test/tools/go.mod staticcheck -tags "$tag,lab" "${bound[@]}"
}
fast() { # the tests of make check without its race detector, so that they use what the build has compiled
	local status=0
	# The simulator comes first, because its tests take longest and use one processor. Many others only wait.
	CGO_ENABLED=0 "$suite" go-test -vet=off -p $(($(nproc) + 2)) ./test/sim ./... || status=1
	(cd test/lab/frontend && CGO_ENABLED=0 "$suite" go-test -vet=off .) || status=1
	return $status
}
drivers() { NO_LAB=$no_lab test/drivers.sh "$@"; }
placeholders() { # no behaviour depends on the wording of a message
	CGO_ENABLED=0 "$suite" go-test -tags lab -vet=off -count=1 ./test/wording -run TestPlaceholders
}
simulate() { # first seed, seeds, time for new ones. Only the fixed seeds can fail the tests; new ones report what they find
	CGO_ENABLED=0 go build -o build/sim ./test/sim/cmd/sim || return 1
	local spare=$(($(nproc) > 1 ? $(nproc) - 1 : 1)) # another part runs beside it
	build/sim -first "$1" -seeds "$2" -limit 480s -jobs "$spare" -save build
	local fixed=$?
	if [ -n "${3:-}" ]; then
		echo "new seeds:"
		build/sim -first 0 -seeds 0 -limit "$3" -jobs "$spare" -save build || true
	fi
	return $fixed
}

# The drivers mostly wait, so they run beside the compilers. The lab needs the machine for itself.
short() {
	begin drivers drivers short
	part fast fast
	finish drivers
	part lab test/lab.sh '*' -short
}
# The emulated machine must not run beside compilers: it stalls there until its ssh connection breaks, and a higher priority
# does not help where the kernel schedules by session (autogroup). The simulator leaves one processor free for it.
ci() {
	if_wanted begin drivers drivers short ci
	if_wanted part check check
	if_wanted part bindings lint_bound
	if_wanted part wording placeholders
	finish drivers
	if_wanted begin vm make test-vm DAILY=1
	if_wanted part sim simulate 1 60
	finish vm
	if_wanted part lab test/lab.sh '*' -skip '^TestLab$/^vm$' -short -ci
}
if_wanted() { [[ " $ci_parts " != *" $2 "* ]] || "$@"; }
all() {
	part check check
	begin drivers drivers short ci full
	part bindings lint_bound
	part wording placeholders
	part sim simulate 1 200 50s
	finish drivers
	part lab test/lab.sh '*' -skip '^TestLab$/^vm$'
	part vm make test-vm
}
adoptions() { # a LUN needs virtual machines
	part lab test/lab.sh 'adopt/*'
	part vm make test-vm CASE='vm/adopt/*'
}

# make test-others. $code is the fingerprint from before the build, and $end the deadline in $SECONDS, if there is one.
has_time() { [ -z "$end" ] || [ $SECONDS -lt "$end" ]; }
has_passed() { "$suite" passed "$code" "part:$1"; }
is_due() { has_time && ! has_passed "$1"; }
recorded() { # name, command. The part has passed even if that can't be recorded: test-suite prints why
	local began=$SECONDS
	"${@:2}" || return
	"$suite" record "$code" "part:$1" $((SECONDS - began)) || true
}
other_parts() {
	local name left=()
	if is_due drivers; then begin drivers recorded drivers drivers ci full; fi
	if is_due check; then part check recorded check check; fi
	if is_due bindings; then part bindings recorded bindings lint_bound; fi
	if is_due wording; then part wording recorded wording placeholders; fi
	if is_due sim; then part sim recorded sim simulate 1 200 20s; fi
	finish drivers
	for name in drivers check bindings wording sim; do has_passed $name || left+=("$name"); done
	remaining+=("others: $((5 - ${#left[@]})) of 5 parts have passed on this code, ${#left[@]} are left${left[*]:+ (${left[*]})}")
}
other_cases() { # namespaces, vm, or nothing for both
	local limit=0
	if [ "$1" != namespaces ] && has_time; then
		part package make vm-packages
		[[ " ${failed[*]} " != *" package "* ]] || return # the machines would install the packages of older code
	fi
	if [ -n "$end" ]; then limit=$((end > SECONDS ? end - SECONDS : -1)); fi
	part others test/lab.sh '*' -others -code "$code" -only="$1" -for="${limit}s"
	remaining+=("$(grep '^others: [0-9]* of ' "$log/others")")
}
others() { # minutes, what to run
	local end=
	if [ "$1" -gt 0 ]; then end=$((SECONDS + $1 * 60)); fi
	case $2 in '' | parts) other_parts ;; esac
	if [ "$2" != parts ]; then other_cases "$2"; fi
}

inspect_machine || refuse "nothing was tested"
rm -f build/test.json
"$suite" part deps $SECONDS 0
if [ "$mode" = --others ]; then
	code=$("$suite" fingerprint) || refuse "nothing was tested, because the code has no fingerprint"
fi
if [ -z "$no_lab" ]; then
	part build build
	[ ${#failed[@]} -eq 0 ] || refuse "nothing was tested, because the installation or the build failed. make check needs neither"
else
	echo "$no_lab"
	[ -z "$mode" ] || refuse "nothing was tested, because these tests must not be skipped. make test runs what needs no lab"
	echo "The tests that need a lab are skipped."
fi
summary=()
case $mode in
'') short ;;
--ci)
	ci
	summary=(ci)
	;;
--all)
	all
	summary=(hours)
	;;
--others) others "$2" "${3:-}" ;;
"adopt/*") adoptions ;;
*) part lab test/lab.sh "$mode" ;;
esac
echo
cat "$log/shares"
echo "share: all $SECONDS s"
"$suite" part all $SECONDS 0
[ ${#remaining[@]} -eq 0 ] || printf '%s\n' "${remaining[@]}"
"$suite" summary "${summary[@]}" && [ ${#failed[@]} -eq 0 ]
