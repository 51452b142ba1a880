package ssh

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// AsOneadmin returns the command with which root on a front-end runs a script on a host, as OpenNebula's drivers do. options
// are further options of ssh, such as "ControlPath=none".
func AsOneadmin(host, script string, options ...string) []string {
	argv := []string{"runuser", "-u", "oneadmin", "--", "ssh"}
	for _, option := range slices.Concat([]string{"BatchMode=yes", "ConnectTimeout=5", "LogLevel=ERROR"}, options) {
		argv = append(argv, "-o", option)
	}
	return append(argv, "--", host, script)
}

// ForwardAgent contains the options with which OpenNebula's drivers log in to a host that has to log in to another one.
var ForwardAgent = []string{"IdentityAgent=/var/run/one/ssh-agent.sock", "ForwardAgent=yes", "ControlPath=none"}

// The failures of a login that do not go away by themselves.
var (
	ErrHostKeyChanged = errors.New("its SSH host key has changed")
	ErrHostKeyUnknown = errors.New("its SSH host key is not in known_hosts")
	ErrDenied         = errors.New("it refuses oneadmin's key")
)

// RefusalIn returns the one of those failures that an error contains, or nil.
func RefusalIn(err error) error {
	for _, refusal := range []error{ErrHostKeyChanged, ErrHostKeyUnknown, ErrDenied} {
		if errors.Is(err, refusal) {
			return refusal
		}
	}
	return nil
}

// IsRefusal reports whether an error contains one of them.
func IsRefusal(err error) bool { return RefusalIn(err) != nil }

// Explain returns the error for the messages of an ssh that has failed. ssh has one exit code for all causes.
func Explain(messages string) error {
	const maxMessage = 100
	switch {
	case strings.Contains(messages, "REMOTE HOST IDENTIFICATION HAS CHANGED"):
		return ErrHostKeyChanged
	case strings.Contains(messages, "Host key verification failed"):
		return ErrHostKeyUnknown
	case strings.Contains(messages, "Permission denied ("):
		return ErrDenied
	}
	text := []rune(cmp.Or(strings.TrimSpace(messages), "no response"))
	return errors.New(string(text[:min(len(text), maxMessage)]))
}
