package replica

import (
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// staleCommand is refused with core.ErrStale, because no document has that version.
var staleCommand = core.Configure{Expect: 1000}

func TestRefusalIsTypedOnEveryMember(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		for command, wantStale := range map[core.Command]bool{&staleCommand: true, core.Leave{Node: "nobody"}: false} {
			_, direct := core.Apply(c.leader().State(), core.Entry{Command: command})
			for _, m := range []*member{c.leader(), c.follower()} {
				_, err := m.Propose(t.Context(), command)
				if !errors.Is(err, ErrRefused) || errors.Is(err, core.ErrStale) != wantStale {
					t.Errorf("%s on %s: got %v, want a refusal with stale = %t", command.Kind(), m.opts.Self, err, wantStale)
				}
				if got, want := rpc.Refusal(err), errors.Unwrap(direct).Error(); got != want {
					t.Errorf("%s on %s: the reason is %q, want %q", command.Kind(), m.opts.Self, got, want)
				}
			}
		}
	})
}

// TestRefusalDoesNotDependOnWording sends errors whose texts contradict their types.
func TestRefusalDoesNotDependOnWording(t *testing.T) {
	const misleading = "apply it again: stale: the grant, fence or version has changed meanwhile"
	for _, c := range []struct {
		name       string
		onLeader   error
		wantCause  error
		wantReason string
	}{
		{"stale", &core.ApplyError{Err: &remoteError{text: "x", cause: core.ErrStale}}, core.ErrStale, "x"},
		{"level", &core.ApplyError{Err: &remoteError{text: "x", cause: core.ErrLevel}}, core.ErrLevel, "x"},
		{"not from core", errors.New(misleading), nil, "refused by a: " + misleading},
	} {
		t.Run(c.name, func(t *testing.T) {
			body, err := format1.Marshal(refusedAnswer(c.onLeader))
			if err != nil {
				t.Fatal(err)
			}
			checkRefusal(t, string(body), c.wantCause, c.wantReason)
		})
	}
}

// TestRefusalFormats pins the responses that the previous release sends and reads.
func TestRefusalFormats(t *testing.T) {
	for _, c := range []struct {
		name       string
		body       string
		wantCause  error
		wantReason string
	}{
		{
			name:       "not authorized",
			body:       `{"outcome":2,"reason":"b reports for c: refused","refusal":{}}`,
			wantReason: "refused by a: b reports for c",
		},
		{
			name:       "stale",
			body:       `{"outcome":2,"reason":"x","refusal":{"cause":"stale","coreReason":"y"}}`,
			wantCause:  core.ErrStale,
			wantReason: "y",
		},
		{
			name:       "level",
			body:       `{"outcome":2,"reason":"x","refusal":{"cause":"level","coreReason":"y"}}`,
			wantCause:  core.ErrLevel,
			wantReason: "y",
		},
		{
			name:       "cause of a later version",
			body:       `{"outcome":2,"reason":"x","refusal":{"cause":"later","coreReason":"y"}}`,
			wantReason: "y",
		},
	} {
		t.Run(c.name, func(t *testing.T) { checkRefusal(t, c.body, c.wantCause, c.wantReason) })
	}
}

// checkRefusal checks the error that a follower makes of a response of the leader a.
func checkRefusal(t *testing.T, body string, wantCause error, wantReason string) {
	t.Helper()
	var answer proposalAnswer
	if err := format1.Unmarshal([]byte(body), &answer); err != nil {
		t.Fatal(err)
	}
	err := refusedBy("a", staleCommand, answer)
	if want := "refused by a: " + answer.Reason; err.Error() != want || !errors.Is(err, ErrRefused) {
		t.Errorf("got %q, want %q that wraps ErrRefused", err, want)
	}
	for _, cause := range []error{core.ErrStale, core.ErrLevel} {
		if got, want := errors.Is(err, cause), errors.Is(wantCause, cause); got != want {
			t.Errorf("errors.Is(err, %q) = %t, want %t", cause, got, want)
		}
	}
	if got := rpc.Refusal(err); got != wantReason {
		t.Errorf("the reason is %q, want %q", got, wantReason)
	}
}
