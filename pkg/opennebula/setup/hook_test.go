package setup

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func hostErrorHook() oned.Hook {
	return oned.Hook{Type: "state", Resource: "HOST", State: "ERROR", Command: "ft/host_error.rb", Arguments: "$TEMPLATE -m", ArgumentsStdin: "yes"}
}

// TestOtherHooksDoNotCount: if such a hook counted, the setup would create none and no host would be fenced.
func TestOtherHooksDoNotCount(t *testing.T) {
	for name, change := range map[string]func(*oned.Hook){
		"of an API call":     func(h *oned.Hook) { h.Type = "api" },
		"of a VM":            func(h *oned.Hook) { h.Resource = "VM" },
		"of a disabled host": func(h *oned.Hook) { h.State = "DISABLED" },
		"another command":    func(h *oned.Hook) { h.Command = "ft/mail.rb" },
	} {
		hook := hostErrorHook()
		change(&hook)
		if runsHostError(hook) {
			t.Errorf("%s: it counts", name)
		}
	}
}

func TestLongTimeoutOfAHookIsNoFault(t *testing.T) {
	for _, seconds := range []string{"0", "600", "3600"} {
		hook := hostErrorHook()
		hook.Timeout = seconds
		if found := hookFaults(hook); found != nil {
			t.Errorf("TIMEOUT = %s: %q", seconds, found)
		}
	}
}

func TestHookMustNotRecreateVMs(t *testing.T) {
	hook := hostErrorHook()
	hook.Arguments = "$TEMPLATE -m -r"
	if found := hookFaults(hook); len(found) != 1 || !strings.Contains(found[0], "its mode must be -m") {
		t.Errorf("%q", found)
	}
}

// TestOptionsOfAHook: only the pause takes an argument. A -u that is mistaken for one would hide that fencing is off.
func TestOptionsOfAHook(t *testing.T) {
	for arguments, want := range map[string]string{
		"-p -u":        "p",
		"-mp -u":       "mp",
		"--pause -u":   "p",
		"-p5 -u":       "pu",
		"--pause=5 -u": "pu",
		"--migrate -u": "mu",
		"-m -u":        "mu",
		"-m true":      "m",
		"-m --unknown": "m",
	} {
		given := hookOptions(strings.Fields(arguments))
		if got := strings.Join(slices.Sorted(maps.Keys(given)), ""); got != want {
			t.Errorf("%s: options %q, want %q", arguments, got, want)
		}
	}
}
