#!/usr/bin/env bash
# Runs lab cases: lab.sh 'GLOB …' [FLAGS OF GO TEST]. The last line has the counts.
set -fuo pipefail
cd "$(dirname "$0")/.."
if [ -n "${KEEP:-}" ]; then export KEEPONE_LAB_KEEP=1; fi # the logs of passed cases too
pattern=
for glob in $1; do
	glob=${glob//./\\.}
	glob=${glob//\*/.*}
	pattern+="|^TestLab\$/^${glob//\//\$/^}\$"
done
shift
CGO_ENABLED=0 go test -tags "lab,${GO_TAGS:-}" -count=1 -timeout 12h -parallel 3 -v -run "${pattern:1}" ./test/cases "$@" | awk '
	/^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ || /^vm: scenarios=/ { counts = counts $0 "\n"; next }
	{ print; fflush() }
	END { printf "%s", counts == "" ? "0 passed, 1 failed, 0 skipped\n" : counts }'
