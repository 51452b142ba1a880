// Package container enters the containers on this node: it runs commands in them, connects to their services, and
// copies their consoles. It never starts or stops a container.
package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Exec runs a command in one container, and returns its exit code and output.
type Exec func(ctx context.Context, argv []string) (code int, output string, err error)

// Containers enters containers by helper processes.
type Containers struct {
	Binary     string // of the helpers
	RunDir     string
	VolumesDir string

	entering  sealed
	mu        sync.Mutex
	suspended []core.ServiceName
	logins    map[core.ServiceName]*xmlrpc.Login
	oned      map[core.ServiceName]netip.AddrPort // see NoteOned
}

// Dir returns the directory of a service's container, which contains its config and its root file system.
func (c *Containers) Dir(service core.ServiceName) string {
	return filepath.Join(c.VolumesDir, string(service))
}

// enter returns the command line of a helper that runs argv in the container in dir.
func (c *Containers) enter(dir string, argv []string, flags ...string) []string {
	helper := []string{c.entering.of(c.Binary), "helper", "exec", "--service", filepath.Base(dir), "--volumes", filepath.Dir(dir)}
	return slices.Concat(helper, flags, []string{"--"}, argv)
}

// In returns what runs commands in the container in dir.
func (c *Containers) In(dir string) Exec {
	return func(ctx context.Context, argv []string) (int, string, error) {
		out, err := program.Run(ctx, c.enter(dir, argv)...)
		var failed *program.Error
		if errors.As(err, &failed) && failed.Code >= 0 {
			return failed.Code, string(out), nil
		}
		return 0, string(out), err
	}
}

// Login returns the login to the OpenNebula in a service's container. Probes and other calls share it, so that the
// container's file is read once.
func (c *Containers) Login(service core.ServiceName) *xmlrpc.Login {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logins == nil {
		c.logins = map[core.ServiceName]*xmlrpc.Login{}
	}
	if c.logins[service] == nil {
		c.logins[service] = xmlrpc.NewLogin(c.In(c.Dir(service)))
	}
	return c.logins[service]
}

// Suspend keeps failing probes from restarting or moving a service until resume is called, or this process exits.
// It returns false if they are suspended already.
func (c *Containers) Suspend(service core.ServiceName) (resume func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.suspended, service) {
		return nil, false
	}
	c.suspended = append(c.suspended, service)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.suspended = slices.DeleteFunc(c.suspended, func(name core.ServiceName) bool { return name == service })
	}, true
}

// Suspended reports whether failing probes of the service have no consequence now.
func (c *Containers) Suspended(service core.ServiceName) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.suspended, service)
}

// sealed is a copy of a program that can't be changed. Root in a container can open the program
// that enters the container. It could change the file on disk, which root on the host runs next
// (CVE-2019-5736).
type sealed struct {
	mu   sync.Mutex
	copy *os.File // nil: not made yet
}

// of returns the path of the copy. If the copy can't be created, it returns the program's own path, so that probes
// still work.
func (s *sealed) of(program string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.copy == nil {
		made, err := seal(program)
		if err != nil {
			return program
		}
		s.copy = made
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.copy.Fd())
}

func seal(program string) (*os.File, error) {
	from, err := os.Open(program)
	if err != nil {
		return nil, err
	}
	defer func() { _ = from.Close() }()
	fd, err := unix.MemfdCreate("keeponed", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, err
	}
	to := os.NewFile(uintptr(fd), "keeponed")
	_, err = io.Copy(to, from)
	if err == nil {
		_, err = unix.FcntlInt(to.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_WRITE|unix.F_SEAL_GROW|unix.F_SEAL_SHRINK|unix.F_SEAL_SEAL)
	}
	if err != nil {
		return nil, errors.Join(err, to.Close())
	}
	return to, nil
}
