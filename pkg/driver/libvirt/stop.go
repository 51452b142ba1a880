package libvirt

import (
	"context"
	"fmt"
	"strings"
)

// Results contains the outcome of a request for each VM, by ID.
type Results map[int]Result

// Result is what has become of a request for one VM.
type Result struct {
	Outcome Outcome
	Cause   string `json:",omitempty"` // of Failed, in the words of virsh
}

// Outcome is the kind of a Result.
type Outcome string

// The outcomes.
const (
	Accepted Outcome = "accepted"
	// HasTPM means that the VM was left alone. libvirt deletes the state of a TPM when a VM of OpenNebula stops, and only
	// OpenNebula's own shutdown saves that state first.
	HasTPM Outcome = "tpm"
	Failed Outcome = "failed"
)

// ShutDown sends a shutdown request to the guests of some VMs, to all at the same time. It does not wait until they have
// stopped, and returns within Limit.
func ShutDown(ctx context.Context, run Exec, vms []int) (Results, error) {
	return stop(ctx, run, "shutdown", vms)
}

// Destroy is like ShutDown, but powers the VMs off without notifying the guests.
func Destroy(ctx context.Context, run Exec, vms []int) (Results, error) {
	return stop(ctx, run, "destroy", vms)
}

// stopScript takes a command of virsh and the names of the VMs. It prints one line for each VM. Each VM gets a virsh of its
// own, because a shutdown through a guest agent returns only when the guest has stopped. So its timeout, with the exit
// code 124, counts as accepted.
const stopScript = `ask() { timeout 4 virsh --quiet --connect qemu:///system "$@" 2>&1; }
stop() {
	if ! said=$(ask dumpxml "$1"); then outcome=failed
	elif [ "${said#*<tpm }" != "$said" ]; then outcome=tpm said=
	elif said=$(ask %[1]s "$1") || [ $?%[1]s = 124shutdown ]; then outcome=accepted said=
	else outcome=failed
	fi
	printf '%%s %%s %%.120s\n' "$1" $outcome "$(printf %%s "$said" | tr '\n' ' ')"
}
for name in %[2]s; do stop "$name" & done
wait`

func stop(ctx context.Context, run Exec, command string, vms []int) (Results, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Limit, fmt.Errorf("libvirt has not responded for %s", Limit))
	defer cancel()
	var names []string
	for _, vm := range vms {
		names = append(names, fmt.Sprint(namePrefix, vm))
	}
	out, err := run(ctx, "sh", "-c", fmt.Sprintf(stopScript, command, strings.Join(names, " ")))
	if err != nil {
		return nil, fmt.Errorf("run virsh %s: %w", command, err)
	}
	return parseResults(string(out), vms), nil
}

// parseResults reads the output of stopScript. A VM without a known outcome counts as failed.
func parseResults(text string, vms []int) Results {
	results := Results{}
	for _, vm := range vms {
		results[vm] = Result{Outcome: Failed, Cause: "virsh has not responded"}
	}
	for line := range strings.Lines(text) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		word, cause, _ := strings.Cut(rest, " ")
		vm, isOurs := idOf(name)
		if _, isRequested := results[vm]; !isOurs || !isRequested {
			continue
		}
		switch outcome := Outcome(word); {
		case outcome == Accepted, outcome == HasTPM:
			results[vm] = Result{Outcome: outcome}
		case cause != "":
			results[vm] = Result{Outcome: Failed, Cause: cause}
		}
	}
	return results
}
