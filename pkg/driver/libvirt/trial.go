package libvirt

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// This file starts a paused domain on a host, and destroys it at once. Package opennebula/trial decides what it contains.

const (
	// TrialName is the name of that domain. OpenNebula's monitoring takes a name for a wild VM unless it begins like those of its own
	// VMs, and for one of its own only if it ends with the number.
	TrialName = namePrefix + "2147483647-keepone-trial"

	// TrialDirectory stands for a directory in a Trial's texts that is empty at the start, and removed afterwards.
	TrialDirectory = "@TRIAL_DIRECTORY@"
	// TrialScratch stands for the name of its scratch images and files. Each host has another one.
	TrialScratch = "@TRIAL_SCRATCH@"

	scratchPrefix = "keepone-trial-"

	// TrialTimeout covers a step that hangs, the start, and the removal of everything.
	TrialTimeout = 70 * time.Second
)

// Trial is a domain with what it needs.
type Trial struct {
	Domain string
	Checks []Check
	// Images and Files are created before the start, and removed afterwards.
	Images []ScratchImage
	Files  []string
	// Variables is the template of UEFI variables that libvirt has to choose, or empty.
	Variables string
}

// Check is a command that has to succeed, for something that the domain must not use.
type Check struct {
	Command []string
	Output  string // that it has to print, or empty
	Failure string // what it means if it does not
}

// ScratchImage is an empty RBD image.
type ScratchImage struct {
	Name    string   // with its pool
	Options []string // with which rbd connects
}

// TrialOutcome is the result of a Trial. The zero value means that there is none.
type TrialOutcome string

// The values of TrialOutcome.
const (
	TrialPassed TrialOutcome = "passed"
	TrialFailed TrialOutcome = "failed"
	// TrialInconclusive means that the scratch disks could not be created, which a VM would not need.
	TrialInconclusive TrialOutcome = "inconclusive"
)

// TrialResult is an outcome with its cause.
type TrialResult struct {
	Outcome TrialOutcome
	Text    string `json:",omitempty"`
}

// trialFunctions is the beginning of each trial. The script prints nothing until it has cleaned up, and so runs to its end if its
// caller is lost. If the script itself is killed, libvirt destroys the domain, and the next trial runs the file undo.
// A qemu that fails stays a watcher of its image for 30 s, in which Ceph refuses to remove that. So undo tries once more later.
const trialFunctions = `trap '' HUP PIPE
lock() { exec 9<"$(command -v virsh)" && flock -w "$1" 9; }
lock 10 || { echo another trial runs there >&2; exit 1; }
scratch=` + scratchPrefix + `$(uname -n)
dir=$HOME/.$scratch
virsh='virsh --quiet --connect qemu:///system'
remove() { timeout -k 1 15 sh -c "failed=0; $commands
exit \$failed" sh "$scratch"; }
undo() {
	commands=$(cat "$dir/undo")
	remove || (exec 9<&-; { sleep 40; lock 70 && remove; } &)
	rm -rf "$dir"
} </dev/null >/dev/null 2>&1
finish() { undo; echo "keepone-trial $1"; printf '%s\n' "$2" | tail -n 20 | sed 's/^/keepone-cause /'; echo ` + scriptEnd + `; exit; }
within() { seconds=$1; shift; timeout -k 1 "$seconds" "$@" 2>&1 </dev/null || { [ $? -lt 124 ] || echo "no response within $seconds s"; return 1; }; }
check() {
	want=$1 failure=$2; shift 2
	out=$(within 5 "$@") || finish failed "$failure${out:+: ${out#error: }}"
	[ "$out" = "${want:-$out}" ] || finish failed "$failure"
}
scratch() { out=$(within 15 "$@") || finish inconclusive "$out"; }
undo
scratch mkdir -m 755 "$dir"
`

// trialStart takes the XML, and the text that the started domain has to contain. A start that hangs outlasts its client, so only
// then the domain has to be destroyed.
const trialStart = `printf %%s %s | sed "s|` + TrialDirectory + `|$dir|g; s|` + TrialScratch + `|$scratch|g" >"$dir/domain.xml"
$virsh domid ` + TrialName + ` >/dev/null 2>&1 && within 5 $virsh destroy ` + TrialName + ` >/dev/null
out=$(within 20 $virsh "create '$dir/domain.xml' --paused --autodestroy; dumpxml ` + TrialName + `; destroy ` + TrialName + `") || {
	within 10 $virsh destroy ` + TrialName + ` >/dev/null
	finish failed "$(printf '%%s\n' "$out" | grep -vF -e "$dir/domain.xml" -e "'` + TrialName + `'")"
}
case $out in *%s*) finish passed ;; esac
finish failed "libvirt chooses another firmware, which the VM's variables may not fit: $(printf '%%s\n' "$out" | sed -n 's|.*>\(.*\)</loader>|\1|p')"`

// scratchWord returns a word of the shell for a path or an image with placeholders.
func scratchWord(name, scratch string) string {
	return strings.NewReplacer(TrialDirectory, `'"$dir"'`, TrialScratch, `'"`+scratch+`"'`).Replace(shell.Quote(name))
}

func (t Trial) script() string {
	var b strings.Builder
	b.WriteString(trialFunctions)
	for _, c := range t.Checks {
		fmt.Fprintln(&b, "check", shell.Join(append([]string{c.Output, c.Failure}, c.Command...)...))
	}
	addUndo := func(command string) { fmt.Fprintf(&b, "printf '%%s\\n' %s >>\"$dir/undo\"\n", shell.Quote(command)) }
	for _, image := range t.Images {
		rbd := shell.Join(append([]string{"rbd"}, image.Options...)...)
		addUndo(fmt.Sprintf("%s rm --no-progress %s || ! %[1]s info %[2]s || failed=1", rbd, scratchWord(image.Name, "$1")))
		// A power loss may have left the image without the file undo.
		create := rbd + ` create --size 1M --image-feature layering "$0" || ` + rbd + ` info "$0" >/dev/null 2>&1`
		fmt.Fprintln(&b, "scratch sh -c", shell.Quote(create), scratchWord(image.Name, "$scratch"))
	}
	for _, file := range t.Files {
		if !strings.HasPrefix(file, TrialDirectory) {
			addUndo("rm -f " + scratchWord(file, "$1"))
		}
		fmt.Fprintln(&b, "scratch truncate -s 1M", scratchWord(file, "$scratch"))
	}
	fmt.Fprintf(&b, trialStart, shell.Quote(t.Domain), shell.Quote(t.Variables))
	return b.String()
}

// Try carries out a trial. An error says nothing about the VM. It returns within TrialTimeout.
func (h Host) Try(ctx context.Context, t Trial) (TrialResult, error) {
	lines, err := h.scriptWithin(ctx, TrialTimeout, t.script())
	if err != nil {
		return TrialResult{}, fmt.Errorf("run a trial start: %w", err)
	}
	switch outcome := TrialOutcome(strings.Join(marked(lines, "keepone-trial "), "")); outcome {
	case TrialPassed:
		return TrialResult{Outcome: outcome}, nil
	case TrialFailed, TrialInconclusive:
		return TrialResult{Outcome: outcome, Text: shortCause(marked(lines, "keepone-cause "))}, nil
	}
	return TrialResult{}, errors.New("run a trial start: the host reports no result")
}

// clutter matches the parts of a message that differ between two trials, or say nothing: prefixes, times, the IDs of threads,
// and qemu's arguments in JSON.
var clutter = regexp.MustCompile(`^error: |\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d{4}) ([0-9a-f]{12} +-?\d+ )?| \{".*\}`)

// shortCause joins the lines of a message. Of a long one it keeps the beginning and the end, where qemu names the cause.
func shortCause(lines []string) string {
	const head, tail = 90, 150
	var words []string
	for _, line := range lines {
		words = append(words, strings.Fields(clutter.ReplaceAllString(line, ""))...)
	}
	text := []rune(strings.Join(words, " "))
	if len(text) > head+tail {
		return string(text[:head]) + "…" + string(text[len(text)-tail:])
	}
	return string(text)
}
