#!/usr/bin/env bash
# Runs the commands of docs/tutorial/first-failover.md on a lab cluster, and writes their output and the screenshots
# into docs/. The programs must be built: `make manual` does both.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v chromium >/dev/null || test/deps.sh --test
test/axe.sh
pictures=(build/web-{healthy,failover,cloud,lost-host,battery,roll}.png)
rm -f build/tutorial.txt "${pictures[@]}"
KEEPONE_MANUAL=write test/lab.sh manual/tutorial
if [ ! -e build/tutorial.txt ]; then
	echo "the case was skipped, so docs/ is unchanged" >&2
	exit 1
fi
test/lab.sh 'web/cloud web/battery web/halted-roll'
cp build/tutorial.txt docs/tutorial/first-failover.md
cp "${pictures[@]}" docs/images/
git diff --stat -- docs/tutorial/first-failover.md docs/images
