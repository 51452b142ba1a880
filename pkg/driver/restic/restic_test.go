package restic

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestCause: output of restic 0.14.0 and 0.18.1 for repositories that can't be used.
func TestCause(t *testing.T) {
	const question = "\nIs there a repository at the following location?\nrest:http://u:***@nas:8000/one/\n"
	for _, c := range []struct {
		output, want string
		missing      bool
	}{
		{"Fatal: unable to open config file: <config/> does not exist" + question, "unable to open config file: <config/> does not exist", true},
		{"Fatal: unable to open config file: stat /mnt/nas/config: no such file or directory" + question, "unable to open config file: stat /mnt/nas/config: no such file or directory", true},
		{"Fatal: unable to open config file: unexpected HTTP response (403): 403 Forbidden" + question, "unable to open config file: unexpected HTTP response (403): 403 Forbidden", false},
		{
			"Stat(<config/>) failed: unexpected HTTP response (401): 401 Unauthorized\nFatal: unable to open config file: unexpected HTTP response (401): 401 Unauthorized" + question,
			"unable to open config file: unexpected HTTP response (401): 401 Unauthorized", false,
		},
		{
			"Fatal: unable to open config file: client.Head: Head \"http://u:***@nas:8000/one/config\": dial tcp: lookup nas: no such host" + question,
			"unable to open config file: client.Head: Head \"http://u:***@nas:8000/one/config\": dial tcp: lookup nas: no such host", false,
		},
		{
			"Stat(<config/>) returned error, retrying after 1.360758564s: Head \"http://u:***@nas:8000/one/config\": dial tcp 10.0.0.9:8000: connect: connection refused\n" +
				"Fatal: unable to open config file: context canceled" + question,
			"Head \"http://u:***@nas:8000/one/config\": dial tcp 10.0.0.9:8000: connect: connection refused", false,
		},
		{"unable to open cache: no directory\nFatal: wrong password or no key found\n", "wrong password or no key found", false},
	} {
		if got := causeOf(c.output); got != c.want || missing.MatchString(got) != c.missing {
			t.Errorf("%q: got %q, missing %v", c.output, got, missing.MatchString(got))
		}
	}
}

// TestEnvironment: keeponed has no home directory, and the repository's address is no argument.
func TestEnvironment(t *testing.T) {
	r := Repository{At: "s3:https://s3.example.org/one", Environment: "AWS_ACCESS_KEY_ID=keepone\n\n AWS_SECRET_ACCESS_KEY=a=b \n"}
	got := r.environment(func(string) string { return "" })
	for _, want := range []string{"RESTIC_REPOSITORY=" + r.At, "RESTIC_CACHE_DIR=" + cacheDir, "AWS_ACCESS_KEY_ID=keepone", "AWS_SECRET_ACCESS_KEY=a=b"} {
		if !slices.Contains(got, want) {
			t.Errorf("%s is missing in %q", want, got)
		}
	}
	if !slices.ContainsFunc(got, func(v string) bool { return strings.HasPrefix(v, "HOME=/") }) {
		t.Errorf("no home directory in %q", got)
	}
	if got := r.environment(func(name string) string { return "/set" }); slices.ContainsFunc(got, func(v string) bool { return strings.HasPrefix(v, "HOME=") || strings.HasPrefix(v, "RESTIC_CACHE_DIR=") }) {
		t.Errorf("settings of the operator are replaced: %q", got)
	}
}

// passwordFile returns a file with the password of a repository. It skips the test without restic.
func passwordFile(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("restic"); err != nil {
		t.Skip("restic is not installed:", err)
	}
	dir := t.TempDir()
	t.Setenv("RESTIC_CACHE_DIR", filepath.Join(dir, "cache"))
	password := filepath.Join(dir, "password")
	if err := os.WriteFile(password, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return password
}

// TestStore stores a file in a repository in a folder, and reads it again.
func TestStore(t *testing.T) {
	r := Repository{At: filepath.Join(t.TempDir(), "repository"), PasswordFile: passwordFile(t)}
	ctx := t.Context()
	if _, err := r.ID(ctx); !errors.Is(err, ErrNone) {
		t.Fatalf("there is no repository: %v", err)
	}
	if err := errors.Join(r.Init(ctx), r.Put(ctx, "one/1", strings.NewReader("data"), "tag")); err != nil {
		t.Fatal(err)
	}
	found, err := r.Snapshots(ctx)
	if err != nil || len(found) != 1 || !slices.Equal(found[0].Tags, []string{"tag"}) {
		t.Fatalf("%+v, %v", found, err)
	}
	var out strings.Builder
	if err := r.Get(ctx, found[0].ID, "one/1", &out); err != nil || out.String() != "data" {
		t.Errorf("%q, %v", out.String(), err)
	}
	r.PasswordFile = os.DevNull
	if _, err := r.ID(ctx); err == nil || errors.Is(err, ErrNone) {
		t.Errorf("with a wrong password: %v", err)
	}
}

// TestUnreachable: only a repository that does not exist may be created. The store here answers with a
// status, as one does that is behind a proxy or refuses the login.
func TestUnreachable(t *testing.T) {
	password := passwordFile(t)
	for status, missing := range map[int]bool{http.StatusNotFound: true, http.StatusForbidden: false, http.StatusUnauthorized: false} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, login, _ := r.BasicAuth(); login != "hunter2" {
				t.Errorf("the store gets the password %q", login)
			}
			w.WriteHeader(status)
		}))
		_, err := Repository{At: "rest:" + strings.Replace(store.URL, "://", "://keepone:hunter2@", 1) + "/one", PasswordFile: password}.ID(t.Context())
		store.Close()
		if err == nil || errors.Is(err, ErrNone) != missing || strings.Contains(err.Error(), "hunter2") || !missing && !strings.Contains(err.Error(), http.StatusText(status)) {
			t.Errorf("%d: %v", status, err)
		}
	}
}
