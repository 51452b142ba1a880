// Package restic stores files in a restic repository with the program `restic`.
package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Repository is a restic repository.
type Repository struct {
	At           string // as `restic --repo` takes it
	PasswordFile string
	Environment  string // more variables for restic: lines NAME=VALUE
}

// Errors that an operator can correct.
var (
	ErrNotInstalled = errors.New("restic is not installed: apt install restic")
	ErrNone         = errors.New("no restic repository")
	ErrCorrupt      = errors.New("restic found corrupt data")
)

// host is in each snapshot, so that it does not depend on the node that makes the backup.
const host = "keepone"

// Snapshot is one stored file.
type Snapshot struct {
	ID    string
	Time  time.Time
	Paths []string
	Tags  []string
}

// noRepository is restic's exit code if there is no repository, from version 0.17.
const noRepository = 10

// cacheDir makes restic read only what is new in a repository.
const cacheDir = "/var/cache/keepone/restic"

func (r Repository) run(ctx context.Context, in io.Reader, out io.Writer, args ...string) error {
	if _, err := exec.LookPath("restic"); err != nil {
		return ErrNotInstalled
	}
	err := program.StreamWith(ctx, r.environment(os.Getenv), in, out, append([]string{"restic", "--password-file", r.PasswordFile, "--quiet"}, args...)...)
	var failed *program.Error
	if !errors.As(err, &failed) {
		return err
	}
	cause := causeOf(failed.Output)
	for _, line := range strings.Split(r.Environment, "\n") {
		if _, secret, _ := strings.Cut(strings.TrimSpace(line), "="); len(secret) > 3 {
			cause = strings.ReplaceAll(cause, secret, "***")
		}
	}
	reportsMissing := failed.Code > 0 && missing.MatchString(cause)
	if failed.Code == noRepository || reportsMissing {
		return fmt.Errorf("%w: %s", ErrNone, cause)
	}
	if cause == "" {
		return err
	}
	if failed.Code > 0 && corrupt.MatchString(cause) {
		return fmt.Errorf("%w: %s", ErrCorrupt, cause)
	}
	if failed.Code < 0 { // its time was over
		return fmt.Errorf("restic gave up: %w: %s", failed.Err, cause)
	}
	return fmt.Errorf("restic: %s", cause)
}

// environment returns the variables for restic. The repository is one of them, because its address may
// have a password. keeponed has no home directory, where ssh and rclone have their settings.
func (r Repository) environment(get func(string) string) []string {
	variables := []string{"RESTIC_REPOSITORY=" + r.At}
	if get("HOME") == "" {
		home := "/root"
		if self, err := user.Current(); err == nil {
			home = self.HomeDir
		}
		variables = append(variables, "HOME="+home)
		if get("RESTIC_CACHE_DIR") == "" {
			variables = append(variables, "RESTIC_CACHE_DIR="+cacheDir)
		}
	}
	for _, line := range strings.Split(r.Environment, "\n") {
		line = strings.TrimSpace(line)
		if line != "" {
			variables = append(variables, line)
		}
	}
	return variables
}

// missing matches the cause if a repository does not exist, as versions before 0.17 print it for each
// kind of store.
var missing = regexp.MustCompile(`unable to open config file: .*(does not exist|doesn't exist|no such file or directory|object not found|404)`)

// corrupt matches the cause if stored data has changed.
var corrupt = regexp.MustCompile(`ciphertext verification failed`)

// retried matches what restic prints before it tries again.
var retried = regexp.MustCompile(` returned error, retrying after [^:]*: `)

// causeOf returns why restic failed. restic hides the password of an address. For each error of a repository its
// output also asks whether the repository exists.
func causeOf(output string) string {
	output, _, _ = strings.Cut(output, "Is there a repository at")
	cause, before := "", ""
	for _, line := range strings.Split(output, "\n") {
		line = strings.TrimSpace(line)
		if at := retried.FindStringIndex(line); at != nil {
			before = line[at[1]:]
		} else if fatal, ok := strings.CutPrefix(line, "Fatal: "); ok {
			cause = fatal
		} else if cause == "" && line != "" {
			cause = line
		}
	}
	if before != "" && (cause == "" || strings.Contains(cause, "context canceled")) {
		cause = before
	}
	return cause
}

// openTimeout is the timeout for the first access to a repository. Without it restic tries for 15 minutes to reach
// a store that is down.
const openTimeout = 2 * time.Minute

// ID identifies the repository.
func (r Repository) ID(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	var out bytes.Buffer
	if err := r.run(ctx, nil, &out, "cat", "config"); err != nil {
		return "", err
	}
	var config struct{ ID string }
	if err := json.Unmarshal(out.Bytes(), &config); err != nil || config.ID == "" {
		return "", fmt.Errorf("read restic's configuration: %q has no id", out.String())
	}
	return config.ID, nil
}

// Init creates the repository.
func (r Repository) Init(ctx context.Context) error { return r.run(ctx, nil, io.Discard, "init") }

// Snapshots returns the files that Put has stored, the oldest first.
func (r Repository) Snapshots(ctx context.Context) ([]Snapshot, error) {
	var out bytes.Buffer
	if err := r.run(ctx, nil, &out, "snapshots", "--json", "--host", host); err != nil {
		return nil, err
	}
	var found []Snapshot
	if err := json.Unmarshal(out.Bytes(), &found); err != nil {
		return nil, fmt.Errorf("read restic's list of snapshots: %w", err)
	}
	return found, nil
}

// Unlock removes the locks of programs that were killed. Prune would wait for them.
func (r Repository) Unlock(ctx context.Context) error { return r.run(ctx, nil, io.Discard, "unlock") }

// Put stores what it reads as a file with a name and tags.
func (r Repository) Put(ctx context.Context, name string, in io.Reader, tags ...string) error {
	args := []string{"backup", "--stdin", "--stdin-filename", name, "--host", host}
	for _, tag := range tags {
		args = append(args, "--tag", tag)
	}
	return r.run(ctx, in, io.Discard, args...)
}

// Get writes a stored file to out.
func (r Repository) Get(ctx context.Context, snapshot, name string, out io.Writer) error {
	return r.run(ctx, nil, out, "dump", snapshot, "/"+name)
}

// Forget removes snapshots. With prune it also gives their space back, which takes a while.
func (r Repository) Forget(ctx context.Context, prune bool, snapshots ...string) error {
	if len(snapshots) == 0 {
		return nil
	}
	args := []string{"forget"}
	if prune {
		args = append(args, "--prune")
	}
	return r.run(ctx, nil, io.Discard, append(args, snapshots...)...)
}
