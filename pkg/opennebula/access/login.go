package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
)

// ReachLibvirt returns an error if the front-end can't log in to a host and list its VMs.
func (d *Daemon) ReachLibvirt(ctx context.Context, service core.ServiceName, host string) error {
	_, err := libvirt.List(ctx, libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		return d.Login(ctx, service, host, script)
	}))
	return err
}

// MaxHostName limits the name of a host, or the output of a command, in a message.
const MaxHostName = 100

// HostOverSSH implements StorageFences.Remote.
func (d *Daemon) HostOverSSH(service core.ServiceName, host string) FencedHost {
	return d.LibvirtOverSSH(service, host)
}

// LibvirtOverSSH returns a host that is reached by the front-end's login.
func (d *Daemon) LibvirtOverSSH(service core.ServiceName, host string) libvirt.Host {
	return libvirt.Host{Run: libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		return d.Login(ctx, service, host, script)
	})}
}

// KilledExit is the exit code of a program that SIGKILL has stopped, as at the end of its container.
const KilledExit = 137

// LoginNotTried is the error of a login whose ssh did not run to completion. It proves nothing about the host.
type LoginNotTried struct{ error }

func (e LoginNotTried) Unwrap() error { return e.error }

// Login runs a command on a host of OpenNebula, from the front-end's container.
func (d *Daemon) Login(ctx context.Context, service core.ServiceName, host, script string) ([]byte, error) {
	return loginResult(d.FrontEnds.Run(ctx, service, oned.User{}, ssh.AsOneadmin(host, script), nil))
}

// loginResult returns the output of a loginCommand, and an error unless it has succeeded.
func loginResult(code int, out string, err error) ([]byte, error) {
	switch {
	case err != nil:
		return nil, LoginNotTried{err}
	case code == libvirt.NotFound:
		return nil, libvirt.ErrNone
	case code == KilledExit:
		return nil, LoginNotTried{errors.New("ssh was killed in the front-end")}
	case code == ssh.ExitLost && ssh.IsRefusal(ssh.Explain(out)):
		return []byte(out), fmt.Errorf("log in from the front-end as oneadmin: %w", ssh.Explain(out))
	case code != 0:
		return []byte(out), fmt.Errorf("log in from the front-end as oneadmin: exit code %d: %s", code, core.Truncate(out, MaxHostName))
	}
	return []byte(out), nil
}

// CheckLogins returns the broken logins to and from a host.
func (d *Daemon) CheckLogins(ctx context.Context, service core.ServiceName, host string, peers []string) []logins.Fault {
	return logins.Check(ctx, func(ctx context.Context, on, script string) ([]string, error) {
		return libvirt.Host{Run: libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
			code, out, err := d.FrontEnds.Run(ctx, service, oned.User{}, ssh.AsOneadmin(on, script, ssh.ForwardAgent...), nil)
			switch {
			case err != nil, code == KilledExit:
				return nil, errors.Join(logins.ErrNotTried, err)
			case code != 0:
				return nil, ssh.Explain(out)
			}
			return []byte(out), nil
		})}.Script(ctx, script)
	}, host, peers)
}
