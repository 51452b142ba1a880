package core

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestTruncateTexts fills every string field of every command. Each one must be truncated, except
// those that are compared or parsed.
func TestTruncateTexts(t *testing.T) {
	whole := []string{
		"Init.Cluster", "Init.Document.Text", "Init.Document.Digest", "Configure.Document.Text", "Configure.Document.Digest",
		"IssueToken.ID", "IssueToken.Hash", "Join.Incarnation", "Join.TokenID", "Join.TokenHash", "CommitClient.Address", "AddRequest.Token",
		"AddRequest.Operation", "BeginOperation.Token", "BeginOperation.Within", "RenewOperation.Token", "EndOperation.Token",
		"AddWebToken.Name", "AddWebToken.Hash", "RevokeWebToken.Name", "NoteDelivery.Target",
		"AddWebToken.Role", "SetRow.Key", "SetRow.Value", "AddRequest.Basis.Key",
	}
	long := strings.Repeat("ä", MaxText)
	seen := 0
	for _, kind := range Kinds() {
		pointer, _ := NewCommand(kind)
		c := reflect.ValueOf(pointer).Elem()
		eachString(c.Type().Name(), c, func(_ string, field reflect.Value) { field.SetString(long) })
		bounded := reflect.New(c.Type()).Elem()
		bounded.Set(reflect.ValueOf(TruncateTexts(c.Interface().(Command))))
		eachString(c.Type().Name(), bounded, func(path string, field reflect.Value) {
			seen++
			if got := len(field.String()); slices.Contains(whole, path) != (got == len(long)) || got < MaxText {
				t.Errorf("%s has %d bytes", path, got)
			}
		})
	}
	if seen < len(whole)+10 {
		t.Errorf("only %d texts were looked at", seen)
	}
}

// eachString visits every string field, except those of Spec, which comes from a document with a
// size limit.
func eachString(path string, v reflect.Value, visit func(string, reflect.Value)) {
	switch {
	case v.Type() == reflect.TypeFor[string]():
		visit(path, v)
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[Spec]():
		for i := range v.NumField() {
			eachString(path+"."+v.Type().Field(i).Name, v.Field(i), visit)
		}
	}
}

func TestTruncate(t *testing.T) {
	for _, c := range []struct{ text, want string }{{"", ""}, {"abcd", "abcd"}, {"abcde", "abcd…"}, {"abcä", "abc…"}} {
		got := Truncate(c.text, 4)
		if got != c.want {
			t.Errorf("%q is cut to %q, want %q", c.text, got, c.want)
		}
		if again := Truncate(got, 4); again != got {
			// the leader truncates texts that a follower has truncated
			t.Errorf("%q is cut again, to %q", got, again)
		}
	}
}

// TestLongReasonIsCommittedOnce: Decide must compare a new reason with the truncated one in State.
func TestLongReasonIsCommittedOnce(t *testing.T) {
	s := testState(t, stopOne)
	long := strings.Repeat("Ceph does not answer ", MaxText)
	d := &decider{s: s, v: View{Settled: true}, now: s.Now}
	for range 2 {
		d.setBlocked("two", long)
	}
	if got := d.s.Services["two"].Blocked; len(d.commands) != 1 || len(got) != MaxText+len("…") {
		t.Errorf("%d commands for one problem, reason of %d bytes", len(d.commands), len(got))
	}
}
