package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/roll"
)

// DarkFile is the boot record in the data directory. A node without a quorum uses it to power the other nodes on.
const DarkFile = "dark.json"

// machine implements Machine.
type machine struct {
	roll.Runner
	data string
}

// upsd implements UPSes.
type upsd struct{ unseal func(string) (string, error) }

func (upsd) Read(ctx context.Context, ups core.UPSSpec) (nut.Reading, error) {
	return nut.Read(ctx, ups.Address, ups.Name)
}

func (u upsd) CutAndReturn(ctx context.Context, ups core.UPSSpec) error {
	password, err := u.unseal(ups.Password)
	if err != nil {
		return fmt.Errorf("unseal its password: %w", err)
	}
	return nut.CutAndReturn(ctx, ups.Address, ups.Name, ups.User, password)
}

// ShutDown implements Machine. keepone-shutdown.service then runs as in any other shutdown.
func (machine) ShutDown(ctx context.Context, reboot bool) error {
	ctx, cancel := context.WithTimeout(ctx, step.CallTimeout)
	defer cancel()
	_, err := program.Run(ctx, "systemctl", "--no-block", map[bool]string{true: "reboot", false: "poweroff"}[reboot])
	return err
}

// Keep implements Machine.
func (m machine) Keep(text []byte) error {
	if text == nil {
		return os.RemoveAll(filepath.Join(m.data, DarkFile))
	}
	return atomicfile.Write(filepath.Join(m.data, DarkFile), text, 0o600)
}

// Kept implements Machine.
func (m machine) Kept() []byte {
	text, _ := os.ReadFile(filepath.Join(m.data, DarkFile)) // without it this node powers no other node on
	return text
}
