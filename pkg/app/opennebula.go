package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/drive/opennebula"
	"github.com/keepone-ha/keepone/pkg/frontend"
	"github.com/keepone-ha/keepone/pkg/requests"
)

func (a *App) newFrontEnds() requests.FrontEnds {
	return requests.FrontEnds{
		Client: a.openNebula, Run: a.runWith,
		Program: func() ([]byte, error) {
			own, _ := os.Executable() // it never fails on Linux
			return os.ReadFile(filepath.Join(filepath.Dir(own), "keepone-host"))
		},
	}
}

// openNebula returns a client for the OpenNebula in a service's container on this node.
func (a *App) openNebula(service core.ServiceSpec, login core.ProbeSpec) (*opennebula.Client, error) {
	if len(service.Network.Addresses) == 0 {
		return nil, fmt.Errorf("service %s has no address", service.Name)
	}
	password, err := a.id.Unseal(login.Password)
	if err != nil {
		return nil, fmt.Errorf("read the password of %s: %w", login.User, err)
	}
	return opennebula.New(opennebula.Options{
		Host: service.Network.Addresses[0].Addr(), Port: login.Port, Path: login.Path, User: login.User, Password: password,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			return a.dialInside(ctx, service.Name, network, address)
		},
	}), nil
}

// maxOutput is kept of a command's output.
const maxOutput = 64 << 10

// runWith runs a command in a service's container as a user, with a standard input. It returns the exit code and
// the first 64 KiB of the output.
func (a *App) runWith(ctx context.Context, service core.ServiceName, as opennebula.User, argv []string, in io.Reader) (int, string, error) {
	full := append([]string{
		a.entering.of(a.helpers.Binary), "helper", "exec", "--streamed", "--service", string(service), "--volumes", a.file.VolumesDir,
		"--uid", strconv.Itoa(as.UID), "--gid", strconv.Itoa(as.GID), "--",
	}, argv...)
	out := &beginning{limit: maxOutput}
	err := drive.Stream(ctx, in, out, full...)
	var failed *drive.Error
	switch {
	case err == nil:
		return 0, out.text(), nil
	case errors.As(err, &failed) && failed.Code >= 0:
		return failed.Code, out.text() + failed.Output, nil
	}
	return -1, "", err
}

// beginning keeps the first bytes that are written to it. Root in the container decides how much a
// command prints.
type beginning struct {
	limit int
	mu    sync.Mutex
	kept  []byte
}

func (b *beginning) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kept = append(b.kept, p[:min(len(p), b.limit-len(b.kept))]...)
	return len(p), nil
}

func (b *beginning) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.kept)
}

// watchDrivers looks for drivers of OpenNebula that can't start, once State is current.
func (a *App) watchDrivers(ctx context.Context) {
	if _, err := clock.Wait(ctx, clock.Ever, a.current); err != nil {
		return
	}
	a.drivers.Run(ctx, a.instance, a.replica.Watch, func(service core.ServiceName) frontend.Exec {
		return func(ctx context.Context, argv []string) (int, string, error) {
			return a.runWith(ctx, service, opennebula.User{}, argv, nil)
		}
	})
}
