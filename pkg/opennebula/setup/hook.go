package setup

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

const (
	// hookName is the hook that Setup creates. An operator's hook has another name.
	hookName = "keepone_host_error"
	// defaultPause is how many minutes the hook waits for the host to come back before it is fenced.
	defaultPause = 1
	// hookTakes is how long a hook may run: its pause, a fence of up to 5 minutes, and a call for each VM.
	hookTakes = 10 * time.Minute
)

// hookTemplate returns the template of a hook that restarts the VMs of a lost host elsewhere. OpenNebula
// takes name and type only from the template of a new hook.
func hookTemplate(pause int) string {
	return fmt.Sprintf(`RESOURCE = "HOST"
STATE = "ERROR"
COMMAND = "ft/host_error.rb"
ARGUMENTS = "%s"
ARGUMENTS_STDIN = "yes"
REMOTE = "no"
`, hookArguments(pause))
}

func hookArguments(pause int) string { return fmt.Sprintf("$TEMPLATE -m -p %d", pause) }

// putHook creates the hook if no hook of the operator does the same. It changes only its own.
func (f *FrontEnd) putHook(ctx context.Context, hooks []oned.Hook, pause *int) (string, error) {
	minutes := defaultPause
	if pause != nil {
		minutes = *pause
	}
	for _, hook := range hooks {
		if !runsHostError(hook) {
			continue
		}
		if pause == nil || hook.Name != hookName || hook.Arguments == hookArguments(minutes) {
			return "", nil // Check reports one that does not fit
		}
		if err := f.API.UpdateHook(ctx, hook.ID, hookTemplate(minutes)); err != nil {
			return "", err
		}
		return fmt.Sprintf("Changed the hook %s (%d): it waits %s for a host to come back.", hook.Name, hook.ID, phrase.Count(minutes, "minute")), nil
	}
	id, err := f.API.AddHook(ctx, fmt.Sprintf("NAME = \"%s\"\nTYPE = \"state\"\n", hookName)+hookTemplate(minutes))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("Created the hook %s (%d). It runs %s when OpenNebula has lost a host.", hookName, id, path.Base(hookScript)), nil
}

// runsHostError reports whether a hook runs host_error.rb for a host in error.
func runsHostError(h oned.Hook) bool {
	isForHostError := strings.EqualFold(h.Type, "state") && strings.EqualFold(h.Resource, "HOST") && strings.EqualFold(h.State, "ERROR")
	return isForHostError && path.Base(h.Command) == path.Base(hookScript)
}

// hookFaults returns why a hook that runs host_error.rb does not fence hosts and restart their VMs
// elsewhere.
func hookFaults(h oned.Hook) []string {
	var faults []string
	if command := path.Join(path.Dir(hooksDir), h.Command); h.Command != hookScript && command != hookScript {
		faults = append(faults, "it runs "+h.Command+" instead of ft/host_error.rb")
	}
	if strings.EqualFold(h.Remote, "yes") {
		faults = append(faults, "REMOTE is yes, so it runs on the host that is lost")
	}
	if !strings.EqualFold(h.ArgumentsStdin, "yes") { // onehem does not accept "true"
		faults = append(faults, "ARGUMENTS_STDIN must be yes")
	}
	if seconds, _ := strconv.Atoi(h.Timeout); seconds > 0 && time.Duration(seconds)*time.Second < hookTakes {
		faults = append(faults, "TIMEOUT = "+h.Timeout+" can stop the hook before the host is fenced")
	}
	words := strings.Fields(h.Arguments)
	if len(words) == 0 || words[0] != "$TEMPLATE" {
		return append(faults, "its ARGUMENTS must begin with $TEMPLATE")
	}
	given := hookOptions(words[1:])
	if !given["m"] || given["r"] || given["d"] {
		faults = append(faults, "its mode must be -m, which restarts VMs elsewhere with their disks")
	}
	if given["u"] {
		faults = append(faults, "-u disables fencing, so VMs can run twice")
	}
	return faults
}

// longOptions are the options of host_error.rb.
var longOptions = map[string]string{"--migrate": "m", "--delete": "d", "--recreate": "r", "--force": "f", "--pause": "p", "--no-fencing": "u"}

// hookOptions returns the options that host_error.rb would get. The argument of -p may follow it.
func hookOptions(words []string) map[string]bool {
	given := map[string]bool{}
	for i := 0; i < len(words); i++ {
		word, _, attached := strings.Cut(words[i], "=")
		if short := longOptions[word]; short != "" {
			given[short] = true
			if short == "p" && !attached {
				i++
			}
			continue
		}
		if !strings.HasPrefix(word, "-") || strings.HasPrefix(word, "--") {
			continue
		}
		for at, letter := range word[1:] {
			given[string(letter)] = true
			if letter == 'p' {
				if at == len(word)-2 {
					i++
				}
				break
			}
		}
	}
	return given
}
