#!/usr/bin/env bash
# Runs tests, and prints how long each part took.
#   run.sh                    what `make test` runs: 20 to 30 minutes on two cores. With ALL=1 everything
#   run.sh 'GLOB …'           only the lab cases that match
#   run.sh --ci               `make test`, `make check` and the upgrades from the released commits
#   run.sh --others MINUTES [parts|namespaces|vm]
#                             what `make test` leaves out and has not passed on this code. 0 minutes: no deadline
set -uo pipefail
cd "$(dirname "$0")/.."
mkdir -p build
# The same flags as in packaging/deb/build.sh. With others everything would be compiled again for the package.
export GOFLAGS="${GOFLAGS:+$GOFLAGS }-trimpath" CGO_CFLAGS="-g0 -O2 -ffile-prefix-map=$PWD=." CGO_LDFLAGS="-Wl,-z,relro,-z,now"
make() { command make --no-print-directory "$@"; }

check_machine() { # reports what this machine lacks before the long parts begin
	test/deps.sh "$@" || return
	if [ "${1:-}" = --test ]; then test/axe.sh || return; fi
	CGO_ENABLED=0 go build -o build/keepone-lab ./test/lab/cmd/keepone-lab && build/keepone-lab sweep
}
refuse() {
	echo "$1"
	echo "0 passed, 1 failed, 0 skipped"
	exit 1
}
case ${1:-} in
'') ;;
--ci) unset FOR MAKEFLAGS ;; # tests of the Makefile call make test themselves
--others)
	[[ ${2:-} =~ ^(0|[1-9][0-9]*)$ ]] || refuse "MINUTES is '${2:-}', expected a whole number"
	[[ ${3:-} =~ ^(parts|namespaces|vm)?$ ]] || refuse "ONLY is '$3', expected parts, namespaces or vm"
	;;
"adopt/*") ;; # see adoptions
vm/*) exec make --no-print-directory test-vm CASE="$1" ;;
*)
	more=
	if [[ " $1" == *" web"* || " $1" == *" manual"* ]]; then more=--test; elif [[ " $1" == *" guests"* ]]; then more=--guests; fi
	check_machine $more || refuse "nothing was tested; make check needs Go alone"
	make binaries && exec test/lab.sh "$1"
	exit 1
	;;
esac

log=$(mktemp -d)
declare -A running # the process group of each part that runs beside others
shares=()
failed=()
remaining=() # what make test-others has left for its next run
interrupt() { # otherwise the next part would begin when this one has ended
	for group in "${running[@]}"; do kill -INT -- "-$group"; done 2>/dev/null
	wait
	exit 130
}
trap 'rm -rf "$log"' EXIT
trap interrupt INT

part() { # name, command
	local name=$1 began=$SECONDS
	shift
	echo "== $name"
	"$@" | tee "$log/$name" || failed+=("$name")
	shares+=("$name $((SECONDS - began)) s")
}
begin() { # name, command: a part that runs beside the next ones, until finish
	local name=$1 began=$SECONDS
	shift
	set -m # gives it a process group, which Ctrl-C can end
	{
		"$@"
		local status=$?
		echo "$name $((SECONDS - began)) s" >"$log/$name.share"
		exit $status
	} >"$log/$name" 2>&1 </dev/null &
	running[$name]=$!
	set +m
}
finish() { # name
	echo "== $1"
	wait "${running[$1]}" || failed+=("$1")
	unset "running[$1]"
	cat "$log/$1"
	shares+=("$(cat "$log/$1.share")")
}

bound=(./pkg/drive/rbd/... ./pkg/drive/lxc/... ./pkg/volume/helper ./cmd/keeponed) # the packages that bind Ceph and LXC
slow="^($(sed 's/#.*//' test/slow.txt 2>/dev/null | xargs | tr ' ' '|'))\$"
lint_bound() {
	local tag
	tag=$(make -s ceph-tag)
	go vet -tags "$tag" "${bound[@]}" && go tool -modfile=tools/go.mod staticcheck -tags "$tag,lab" "${bound[@]}" &&
		make apidiff CGO=1
}
fast() { # the tests of make check without its race detector, so that they use what the build has compiled
	CGO_ENABLED=0 go test -vet=off -p $(($(nproc) + 1)) -skip "$slow" $(make -s pure-packages) &&
		CGO_ENABLED=0 go -C test/lab/frontend test -vet=off .
}
drivers() { # pattern, flags of go test. With the real programs: what binds Ceph and LXC, and of the rest what make check leaves out
	local only=$1 flags files tests status=0
	flags=(-tags "$(make -s ceph-tag),lab" -vet=off -count=1 -p 2 -timeout 600s "${@:2}")
	files=$(grep -rl --include='*_test.go' '^//go:build lab$' pkg cmd/keepone | grep -vE '^pkg/(drive/rbd|drive/lxc|volume/helper)/')
	files=$(grep -lE "^func $(tr -d '^$' <<<"$only")" $files)
	tests=$(sed -n 's/^func \(Test[A-Za-z0-9_]*\)(t .*/\1/p' $files </dev/null | grep -E "$only" | sort -u | paste -sd '|')
	[ -n "$tests" ] || { echo "no tests of drivers found" >&2; return 1; }
	CGO_ENABLED=0 go test "${flags[@]}" -run "^($tests)\$" $(dirname $files | sort -u | sed 's|^|./|') || status=1
	go test "${flags[@]}" -run "$only" "${bound[@]}" || status=1
	return $status
}
placeholders() { # no behaviour depends on the wording of a message
	CGO_ENABLED=0 go test -tags lab -vet=off -count=1 ./test/wording -run TestPlaceholders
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

# The drivers mostly wait, so they run beside the compilers. The emulated machine must not: it stalls there until its ssh
# connection breaks, and a higher priority does not help where the kernel schedules by session (autogroup). It shares the
# machine with the simulator, which leaves one processor free. The lab needs the machine for itself.
short() { # the function with the parts that need Go alone
	begin drivers drivers Test -short -skip "$slow"
	"$1"
	finish drivers
	begin vm make test-vm DAILY=1
	part sim simulate 1 60
	finish vm
	part lab test/lab.sh '*' -skip '^TestLab$/^vm$' -short
}
fast_tests() { part fast fast; }
all_checks() { # make check runs every test of the part fast
	part check make check
	part bindings lint_bound
	part wording placeholders
}
ci() {
	short all_checks
	part upgrades test/lab.sh 'upgrade/from-*'
}
all() {
	part check make check
	begin drivers drivers Test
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
has_passed() { build/test-progress passed "$code" "part:$1"; }
is_due() { has_time && ! has_passed "$1"; }
recorded() { # name, command. The part has passed even if that can't be recorded: progress prints why
	"${@:2}" || return
	build/test-progress record "$code" "part:$1" || true
}
other_parts() {
	local name left=()
	if is_due drivers; then begin drivers recorded drivers drivers "$slow"; fi
	if is_due check; then part check recorded check make check; fi
	if is_due bindings; then part bindings recorded bindings lint_bound; fi
	if is_due wording; then part wording recorded wording placeholders; fi
	if is_due sim; then part sim recorded sim simulate 61 140 20s; fi
	if [ -n "${running[drivers]:-}" ]; then finish drivers; fi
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

# The last line counts lab cases. Each other part that failed counts as one more failed case, and so does a lab without a count.
count() {
	local passed=0 bad=0 skipped=0 name counts p b s
	for name in "${failed[@]}"; do [[ " lab upgrades others vm " == *" $name "* ]] || bad=$((bad + 1)); done
	for name in lab upgrades others vm; do
		[ -e "$log/$name" ] || continue
		if [ $name = vm ]; then
			counts=$(sed -n 's/^vm: scenarios=[0-9]* passed=\([0-9]*\) failed=\([0-9]*\) skipped=\([0-9]*\).*/\1 \2 \3/p' "$log/$name" | tail -1)
		else
			counts=$(sed -n 's/^\([0-9]*\) passed, \([0-9]*\) failed, \([0-9]*\) skipped$/\1 \2 \3/p' "$log/$name" | tail -1)
		fi
		read -r p b s <<<"${counts:-0 1 0}"
		passed=$((passed + p)) bad=$((bad + b)) skipped=$((skipped + s))
	done
	echo "$passed passed, $bad failed, $skipped skipped"
}

echo '{"schema":1,"parts":{},"cases":[]}' >build/test.json
part deps check_machine --test
[ ${#failed[@]} -eq 0 ] || refuse "nothing was tested; make check needs Go alone"
if [ "${1:-}" = --others ]; then
	CGO_ENABLED=0 go build -o build/test-progress ./test/internal/progress/cmd/progress && code=$(build/test-progress fingerprint) ||
		refuse "nothing was tested, because the code has no fingerprint"
fi
part build make binaries
[ ${#failed[@]} -eq 0 ] || refuse "nothing was tested, because the build failed"
if [ "${1:-}" = --others ]; then
	others "$2" "${3:-}"
elif [ "${1:-}" = --ci ]; then
	ci
elif [ "${1:-}" = 'adopt/*' ]; then
	adoptions
elif [ -n "${ALL:-}" ]; then
	all
else
	short fast_tests
fi
echo
printf 'share: %s\n' "${shares[@]}" "all $SECONDS s"
build/keepone-lab shares -json build/test.json "${shares[@]}"
[ ${#remaining[@]} -gt 0 ] && printf '%s\n' "${remaining[@]}"
[ ${#failed[@]} -gt 0 ] && echo "failed parts: ${failed[*]}"
count
[ ${#failed[@]} -eq 0 ]
