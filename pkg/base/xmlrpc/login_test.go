package xmlrpc

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// frontEnd accepts one session, and has one in its AuthFile.
type frontEnd struct {
	accepts, file string
	reads         int
	tried         []string
}

func (f *frontEnd) exec(context.Context, []string) (int, string, error) {
	f.reads++
	if f.file == "" {
		return 1, "cat: no such file", nil
	}
	return 0, f.file + "\r\n", nil
}

func (f *frontEnd) call(session string) error {
	f.tried = append(f.tried, session)
	if session != f.accepts {
		return &Refusal{Code: CodeAuthentication}
	}
	return nil
}

func TestLoginFollowsTheContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &frontEnd{}
		login := NewLogin(f.exec)
		for _, step := range []struct {
			name, configured, accepts, file string
			tries                           []string
			isRefused                       bool
		}{
			{"OpenNebula has no file yet", "", "oneadmin:a", "", []string{noSession}, true},
			{"no login is configured", "", "oneadmin:a", "oneadmin:a", []string{noSession, "oneadmin:a"}, false},
			{"it is remembered", "", "oneadmin:a", "oneadmin:a", []string{"oneadmin:a"}, false},
			{"the password changes", "", "oneadmin:b", "oneadmin:b", []string{"oneadmin:a", "oneadmin:b"}, false},
			{"a configured login comes first", "ha:c", "ha:c", "oneadmin:b", []string{"ha:c"}, false},
			{"a rollback removes that user", "ha:c", "oneadmin:a", "oneadmin:a", []string{"ha:c", "oneadmin:a"}, false},
			{"the database is down", "ha:c", "", "oneadmin:a", []string{"oneadmin:a", "ha:c"}, true},
			{"only that user is left", "ha:c", "ha:c", "oneadmin:a", []string{"oneadmin:a", "ha:c"}, false},
		} {
			time.Sleep(rereadAfter)
			f.accepts, f.file, f.tried = step.accepts, step.file, nil
			err := login.Call(t.Context(), step.configured, f.call)
			if (err != nil) != step.isRefused || !slices.Equal(f.tried, step.tries) {
				t.Errorf("%s: tried %q with the result %v, want %q", step.name, f.tried, err, step.tries)
			}
		}
	})
}

// A call whose outcome is unknown may have been carried out.
func TestLoginRepeatsOnlyARefusedAuthentication(t *testing.T) {
	for _, failure := range []error{context.DeadlineExceeded, &Refusal{Code: CodeAuthorization}} {
		f := &frontEnd{file: "oneadmin:a"}
		calls := 0
		err := NewLogin(f.exec).Call(t.Context(), "ha:c", func(string) error {
			calls++
			return failure
		})
		if !errors.Is(err, failure) || calls != 1 {
			t.Errorf("%v: %d calls, with the result %v", failure, calls, err)
		}
	}
}

func TestLoginDoesNotReadTheFileForEachRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &frontEnd{file: "oneadmin:a"}
		login := NewLogin(f.exec)
		for range 10 {
			_ = login.Call(t.Context(), "", f.call)
		}
		if f.reads != 1 {
			t.Errorf("%d reads", f.reads)
		}
	})
}
