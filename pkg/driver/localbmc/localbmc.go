// Package localbmc reads this node's own BMC with ipmitool and the kernel's IPMI driver, and creates
// a user in it. No network and no password of the BMC are needed. pkg/driver/ipmi controls the BMCs of
// the cluster over the network.
package localbmc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

// The reasons why a BMC can't be read.
var (
	ErrNoTool   = errors.New("ipmitool is missing (`apt install ipmitool`)")
	ErrNoDevice = errors.New("the kernel has found no BMC (there is no /dev/ipmi0)")
	ErrNoLAN    = errors.New("the BMC reports no network port")
)

const (
	device = "/dev/ipmi0"
	// callTimeout is the timeout for one call of ipmitool. A slow BMC needs 5 s for `lan print`, which sends 20
	// requests.
	callTimeout = 30 * time.Second
	// lastChannel is the last number that a network port may have (IPMI 2.0 §6.3).
	lastChannel = 11
)

// BMC is this node's BMC. Its zero value works.
type BMC struct {
	Run func(ctx context.Context, argv ...string) ([]byte, error) // nil: program.Output
}

func (b BMC) tool(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	run := b.Run
	if run == nil {
		run = program.Output
	}
	out, err := run(ctx, append([]string{"ipmitool", "-I", "open"}, args...)...)
	return string(out), err
}

// Open loads the kernel's driver if it is not loaded yet. It returns ErrNoTool or ErrNoDevice if the
// BMC can't be read.
func Open(ctx context.Context) (BMC, error) {
	if _, err := exec.LookPath("ipmitool"); err != nil {
		return BMC{}, ErrNoTool
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, module := range []string{"ipmi_si", "ipmi_devintf"} {
		if _, err := os.Stat(device); err == nil {
			return BMC{}, nil
		}
		// It fails on a machine without a BMC. The missing device shows that too.
		_, _ = program.Run(ctx, "modprobe", module)
	}
	for { // udev may create the device a moment later
		if _, err := os.Stat(device); err == nil {
			return BMC{}, nil
		}
		if _, err := os.Stat("/sys/class/ipmi/ipmi0"); err != nil {
			return BMC{}, ErrNoDevice
		}
		if clock.Pause(ctx, 100*time.Millisecond) != nil {
			return BMC{}, ErrNoDevice
		}
	}
}

// Ports returns the BMC's network ports, those with an address first. Many boards have two.
func (b BMC) Ports(ctx context.Context) ([]Port, error) {
	var with, without []Port
	var last error
	for channel := 1; channel <= lastChannel; channel++ {
		info, err := b.tool(ctx, "channel", "info", strconv.Itoa(channel))
		if ctx.Err() != nil {
			return nil, fmt.Errorf("read BMC: %w", ctx.Err())
		}
		medium, access := parseChannel(info)
		if err != nil && medium == "" {
			last = err // most boards respond so for a channel that they don't have
			continue
		}
		if !strings.Contains(medium, "LAN") {
			continue
		}
		// Some boards refuse one of the requests. The other responses are still used.
		text, err := b.tool(ctx, "lan", "print", strconv.Itoa(channel))
		port, ok := parseLAN(text)
		if !ok {
			last = fmt.Errorf("read network port %d of the BMC: %w", channel, errors.Join(err, errors.New("ipmitool shows no address")))
			continue
		}
		port.Channel, port.Disabled = channel, access == "disabled"
		if port.Address.IsValid() {
			with = append(with, port)
		} else {
			without = append(without, port)
		}
	}
	if len(with)+len(without) == 0 {
		return nil, errors.Join(ErrNoLAN, last)
	}
	return append(with, without...), nil
}

// GUID returns the system GUID, which the BMC reports over the network too, or "" if it has none that
// identifies a machine.
func (b BMC) GUID(ctx context.Context) string {
	out, err := b.tool(ctx, "raw", "0x06", "0x37")
	guid := strings.Join(strings.Fields(out), "")
	if raw, bad := hex.DecodeString(guid); err != nil || bad != nil || len(raw) != 16 {
		return ""
	}
	if strings.Trim(guid, "0") == "" || strings.Trim(guid, "f") == "" {
		return ""
	}
	return guid
}
