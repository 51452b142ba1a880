package logins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

const (
	denied  = "oneadmin@host: Permission denied (publickey)."
	changed = "WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! Host key verification failed."
)

// site returns a Run for hosts whose logins fail with the text that refuses returns.
func site(refuses func(from, to string) string) Run {
	return func(_ context.Context, host, script string) ([]string, error) {
		if said := refuses(FrontEnd, host); said != "" {
			return nil, ssh.Explain(said)
		}
		targets, _, _ := strings.Cut(strings.TrimPrefix(script, "for host in "), ";")
		var lines []string
		for to := range strings.FieldsSeq(strings.ReplaceAll(targets, "'", "")) {
			code, said := 0, refuses(host, to)
			if said != "" {
				code = 255
			}
			lines = append(lines, fmt.Sprintf("keepone-login %s %d %s", to, code, said))
		}
		return lines, nil
	}
}

func TestCheck(t *testing.T) {
	only := func(said string, fails func(from, to string) bool) Run {
		return site(func(from, to string) string {
			if fails(from, to) {
				return said
			}
			return ""
		})
	}
	for name, c := range map[string]struct {
		run  Run
		want []string
	}{
		"all work":                      {only("", func(_, _ string) bool { return false }), nil},
		"it has a new host key":         {only(changed, func(_, to string) bool { return to == "n1" }), []string{"the front-end>n1", "n2>n1", "n3>n1"}},
		"one peer has the old key":      {only(changed, func(from, to string) bool { return from == "n3" && to == "n1" }), []string{"n3>n1"}},
		"it lacks the private key":      {only(denied, func(from, _ string) bool { return from == "n1" }), []string{"n1>n3", "n1>n2"}},
		"no host may log in to another": {only(denied, func(from, _ string) bool { return from != FrontEnd }), nil},
		"keepone can log in nowhere":    {only(denied, func(_, _ string) bool { return true }), nil},
		"the front-end has stopped": {func(context.Context, string, string) ([]string, error) {
			return nil, errors.Join(ErrNotTried, ssh.ErrHostKeyChanged)
		}, nil},
	} {
		var got []string
		for _, fault := range Check(t.Context(), c.run, "n1", []string{"n2", "n3"}) {
			got = append(got, fault.From+">"+fault.To)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
