#!/usr/bin/env bash
# Runs the demo in a lab, or in the simulator if this machine can't run a lab: demo.sh MANAGER NODES [GUESTS].
set -uo pipefail
cd "$(dirname "$0")/.." || exit
. test/prepare.sh
manager=$1 nodes=$2 guests=${3:-}
if [[ ! $manager =~ ^(keepone|pacemaker)$ || ! $nodes =~ ^([3-9]|1[0-5])$ ]]; then
	echo "MANAGER is '$manager' and N is '$nodes', expected keepone or pacemaker, and 3 to 15" >&2
	exit 2
fi
flags=(-manager "$manager" -n "$nodes" ${guests:+-guests})

echo "compiling, which takes a few minutes the first time"
inspect_machine || exit
if [ -n "$no_lab" ]; then
	printf '%s\nThe demo runs in the simulator instead.\n\n' "$no_lab"
	rm -f build/demo.json # it would pass for the result of this run
	CGO_ENABLED=0 go build -o build/sim ./test/sim/cmd/sim || exit
	exec build/sim -demo "${flags[@]}"
fi

sets=(--demo) programs=demo-programs
if [ "$manager" = pacemaker ]; then sets+=(--pacemaker) programs+=" agents"; fi
if [ -n "$guests" ]; then sets+=(--guests) programs+=" feature-programs"; fi
install_and_build "$programs" "${sets[@]}" || exit
exec build/keepone-lab demo -bin build -json build/demo.json "${flags[@]}"
