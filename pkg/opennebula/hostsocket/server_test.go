package hostsocket

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func admitAll(dir string, handler Handler) Options {
	return Options{
		Dir: dir, Handler: handler, Log: slog.New(slog.DiscardHandler),
		IsInside: func(int) (bool, error) { return true, nil },
		IsAdmin:  func(int, uint32) (bool, error) { return true, nil },
	}
}

// TestFailedCheckRefuses: a caller that can't be checked has no host fenced, whatever else the check returns.
func TestFailedCheckRefuses(t *testing.T) {
	failure := errors.New("no such process")
	for says, change := range map[string]func(*Options){
		"refused: process":                func(o *Options) { o.IsInside = func(int) (bool, error) { return true, failure } },
		"refused: the user of process":    func(o *Options) { o.IsAdmin = func(int, uint32) (bool, error) { return true, failure } },
		"refused: only root and oneadmin": func(o *Options) { o.IsAdmin = func(int, uint32) (bool, error) { return false, nil } },
	} {
		a, err := Ask(t.Context(), listen(t, change), Request{Action: Fence, Host: "n3"}, silently)
		if err != nil || a.OK || !strings.HasPrefix(a.Text, says) {
			t.Errorf("%+v, %v; want %q", a, err, says)
		}
	}
}

func TestListenNamesWhatHasFailed(t *testing.T) {
	for name, c := range map[string]struct{ dir, obstacle, says string }{
		"the parent is a file":         {"file/hosts", "file", "create directory of host socket"},
		"the name is too long":         {strings.Repeat("n", 300), "", "create directory of host socket"},
		"the path is too long":         {strings.Repeat("n", 120), "", "listen for hosts: listen"},
		"the temporary name is in use": {"hosts", "hosts/.new/file", "listen for hosts: remove"},
		"the socket's name is in use":  {"hosts", "hosts/" + SocketFile + "/file", "listen for hosts: rename"},
	} {
		root := shortDir(t)
		if c.obstacle != "" {
			path := filepath.Join(root, c.obstacle)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Listen(admitAll(filepath.Join(root, c.dir), nil)); err == nil || !strings.HasPrefix(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCloseAfterTheDirectoryIsGone: the stop of a service may remove it first.
func TestCloseAfterTheDirectoryIsGone(t *testing.T) {
	dir := shortDir(t)
	s, err := Listen(admitAll(dir, nil))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.RemoveAll(dir), s.Close()); err != nil {
		t.Error(err)
	}
}

// TestProofIsFinalWhileTheDaemonStops: the client need not wait for the next daemon to learn that the host is off.
func TestProofIsFinalWhileTheDaemonStops(t *testing.T) {
	dir := shortDir(t)
	s, err := Listen(admitAll(dir, fake{func(ctx context.Context, host string) Answer {
		<-ctx.Done()
		return fenced(ctx, host)
	}}))
	if err != nil {
		t.Fatal(err)
	}
	a, _, err := tryRequest(t.Context(), Path(dir), Request{Action: Fence, Host: "n3"}, func(string) { _ = s.Close() })
	if err != nil || !a.OK || a.Again {
		t.Errorf("%+v, %v", a, err)
	}
}

func TestHandlerMayAskForARepetition(t *testing.T) {
	dir := listen(t, func(o *Options) {
		o.Handler = fake{func(context.Context, string) Answer { return Answer{Again: true} }}
	})
	if a, _, err := tryRequest(t.Context(), Path(dir), Request{Action: Fence, Host: "n3"}, silently); err != nil || !a.Again {
		t.Errorf("%+v, %v", a, err)
	}
}
