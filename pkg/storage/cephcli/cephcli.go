// Package cephcli queries and prepares Ceph with Ceph's own programs. `keepone init` needs it before there is a
// daemon with keepone's key.
package cephcli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// Errors that an operator can correct.
var (
	ErrSilent = errors.New("no monitor responds")
	ErrDenied = errors.New("access denied by Ceph")
)

// Client is a user of Ceph on this machine.
type Client struct {
	Conf    string // ceph.conf
	Keyring string
	User    string // without "client."
	// MonitorsFile is the file with the monitors that Ceph has reported, in addition to those of Conf.
	MonitorsFile string
}

// connection returns the arguments with which Ceph's programs connect.
func (c Client) connection(ctx context.Context) []string {
	args := []string{"--conf", c.Conf, "--keyring", c.Keyring, "--id", c.User}
	if c.MonitorsFile == "" {
		return args
	}
	configured := cephconf.MonHost(ctx, c.Conf, c.User)
	if extended := cephconf.LoadMonitors(c.MonitorsFile).Extend(ctx, configured); extended != configured {
		args = append(args, "--mon_host", extended)
	}
	return args
}

const (
	// connectTimeout is the timeout for the first contact, in seconds. A client tries another monitor after 3 s.
	connectTimeout = "10"
	// callTimeout is the timeout for one command. `rbd` has no timeout of its own while the OSDs don't respond.
	callTimeout = 30 * time.Second
)

// ceph runs `ceph` and returns its standard output.
func (c Client) ceph(ctx context.Context, args ...string) ([]byte, error) {
	return c.run(ctx, append([]string{"ceph", "--connect-timeout", connectTimeout}, args...)...)
}

func (c Client) run(ctx context.Context, argv ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := cephconf.CheckFiles(c.Conf, c.Keyring, c.User); err != nil { // else the program aborts
		return nil, fmt.Errorf("%w: %w", ErrDenied, err)
	}
	out, err := program.Output(ctx, append(argv, c.connection(ctx)...)...)
	err = explain(err)
	if err != nil && !errors.Is(err, ErrSilent) {
		if problem := cephconf.ExplainKeyring(c.Keyring, c.User); problem != nil {
			return nil, fmt.Errorf("%w: %w", ErrDenied, problem)
		}
	}
	return out, err
}

// logged matches a line of the library's log, such as "2026-01-31T10:00:00.000+0000 7f19 -1 auth: …".
var logged = regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\dT.*\n?`)

// explain returns the error of one of Ceph's programs, with its cause if that is known. It removes
// what Ceph's library has logged.
func explain(err error) error {
	var failed *program.Error
	if !errors.As(err, &failed) {
		return err
	}
	short := *failed
	short.Output = strings.TrimSpace(logged.ReplaceAllString(failed.Output, ""))
	err = &short
	switch {
	case strings.Contains(failed.Output, "timed out"), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", ErrSilent, err)
	case strings.Contains(failed.Output, "RADOS permission denied"), strings.Contains(failed.Output, "Operation not permitted"),
		strings.Contains(failed.Output, "access denied"):
		return fmt.Errorf("%w: %w", ErrDenied, err)
	}
	return err
}

// Monitors returns the addresses of Ceph's monitors.
func (c Client) Monitors(ctx context.Context) ([]string, error) {
	out, err := c.ceph(ctx, "mon", "dump", "--format", "json")
	if err != nil {
		return nil, fmt.Errorf("query Ceph for its monitors: %w", err)
	}
	return parseMonitors(out)
}

// Blocklist returns the clients and addresses that Ceph refuses.
func (c Client) Blocklist(ctx context.Context) ([]ceph.BlocklistEntry, error) {
	out, err := c.ceph(ctx, "osd", "blocklist", "ls", "--format", "json")
	if err != nil {
		return nil, fmt.Errorf("query Ceph for its blocklist: %w", err)
	}
	return ceph.ParseBlocklist(out)
}
