package upscheck

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
)

// keepAliveInterval is also the time in which a node notices that a restart of upsd has dropped its login.
const keepAliveInterval = 2 * time.Second

// keepAliveTimeout is long, because a disconnect would end a login that a slow upsd still counts.
const keepAliveTimeout = 15 * time.Second

// Register adds the checks and the logins to a daemon.
func Register(d *plugin.Daemon) {
	c := &Checker{Server: d.Requests, Upsd: Network{Unseal: d.Keys.Unseal}, RunsUpsmon: func() bool { return RunsUpsmon(os.DirFS("/proc")) }}
	c.Handle()
	d.Own = append(d.Own, c.AddOwn)
	d.Checks = append(d.Checks, c.Doctor)
	d.WhenCurrent(c.Run, c.HoldLogins)
}

// Network implements Upsd with real connections.
type Network struct {
	Unseal func(sealed string) (string, error)
}

// Inspect implements Upsd.
func (Network) Inspect(ctx context.Context, ups core.UPSSpec) (nut.Inspection, error) {
	return nut.Inspect(ctx, ups.Address, ups.Name)
}

// CheckLogin implements Upsd.
func (n Network) CheckLogin(ctx context.Context, ups core.UPSSpec) error {
	account, err := n.account(ups)
	if err != nil {
		return err
	}
	return nut.CheckLogin(ctx, ups.Address, ups.Name, account)
}

// StayLoggedIn implements Upsd.
func (n Network) StayLoggedIn(ctx context.Context, ups core.UPSSpec) error {
	account, err := n.account(ups)
	if err != nil {
		return err
	}
	return nut.StayLoggedIn(ctx, ups.Address, ups.Name, account, keepAliveInterval, keepAliveTimeout)
}

func (n Network) account(ups core.UPSSpec) (nut.Account, error) {
	password, err := n.Unseal(ups.Password)
	if err != nil {
		return nut.Account{}, fmt.Errorf("unseal the password: %w", err)
	}
	return nut.Account{User: ups.User, Password: password}, nil
}

// RunsUpsmon reports whether proc, the file system at /proc, lists a process of upsmon.
func RunsUpsmon(proc fs.FS) bool {
	files, _ := fs.Glob(proc, "[0-9]*/comm") // the pattern is valid
	for _, file := range files {
		name, _ := fs.ReadFile(proc, file) // the process may have exited
		if strings.TrimSpace(string(name)) == "upsmon" {
			return true
		}
	}
	return false
}
