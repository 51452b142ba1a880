package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"
)

// The user of upsd for keepone. Its password needs quoting.
const (
	UPSUser     = "keepone"
	UPSPassword = "two words#"
)

const upsdUsers = `[keepone]
password = "two words\#"
instcmds = shutdown.return
upsmon secondary
[monitor]
password = monitor
upsmon primary
`

// addShutdownCommand relays between upsd and the socket of dummy-ups until ctx is done. It adds the command
// shutdown.return, which dummy-ups lacks, and counts its uses. No outlet is switched.
func (u *UPS) addShutdownCommand(ctx context.Context, driverSocket, upsdSocket string) error {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "unix", upsdSocket)
	if err != nil {
		return fmt.Errorf("listen for upsd: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	go func() {
		for {
			upsd, err := listener.Accept()
			if err != nil {
				return
			}
			u.relay(ctx, upsd, driverSocket)
		}
	}()
	return nil
}

// relay returns when upsd or the driver disconnects.
func (u *UPS) relay(ctx context.Context, upsd net.Conn, driverSocket string) {
	defer func() { _ = upsd.Close() }()
	driver, err := (&net.Dialer{}).DialContext(ctx, "unix", driverSocket)
	if err != nil {
		return
	}
	defer func() { _ = driver.Close() }()
	go func() {
		_, _ = io.Copy(upsd, io.MultiReader(strings.NewReader("ADDCMD shutdown.return\n"), driver))
		_ = upsd.Close()
	}()
	for lines := bufio.NewScanner(upsd); lines.Scan(); {
		if lines.Text() == "INSTCMD shutdown.return" {
			u.cutRequests.Add(1)
			continue
		}
		_, _ = fmt.Fprintln(driver, lines.Text()) // after a failure the copy above closes upsd
	}
}

// CutRequests returns how often upsd has passed shutdown.return to the driver.
func (u *UPS) CutRequests() int { return int(u.cutRequests.Load()) }

// Upsmon is a primary upsmon beside upsd. Its shutdown only creates a file.
type Upsmon struct {
	mark string
	Stop func()
}

// AddUpsmon starts a primary upsmon that waits for its secondaries for hostSync.
func (u *UPS) AddUpsmon(ctx context.Context, hostSync time.Duration) (*Upsmon, error) {
	m := &Upsmon{mark: u.dir + "/upsmon-shutdown"}
	conf := fmt.Sprintf("MONITOR ups@%s 1 monitor monitor primary\nSHUTDOWNCMD \": >%s\"\nPOWERDOWNFLAG %s/killpower\n"+
		"HOSTSYNC %.0f\nFINALDELAY 0\nPOLLFREQ 1\nPOLLFREQALERT 1\n", LabAddress, m.mark, u.dir, hostSync.Seconds())
	if err := writeFile(u.dir+"/upsmon.conf", conf, 0o600); err != nil {
		return nil, err
	}
	// The path of its PID file is fixed, so it gets a /run/nut of its own. With this PATH it does not find wall.
	const script = `[ ! -d /run/nut ] || mount -t tmpfs none /run/nut || exit; PATH=/nonexistent exec /lib/nut/upsmon -F -p`
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "sh", "-c", script)
	cmd.Env = append(os.Environ(), "NUT_CONFPATH="+u.dir)
	if err := cmd.Start(); err != nil {
		cancel()
		return nil, fmt.Errorf("start upsmon: %w", err)
	}
	m.Stop = func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}
	return m, nil
}

// HasShutDown reports whether upsmon has run its SHUTDOWNCMD.
func (m *Upsmon) HasShutDown() bool {
	_, err := os.Stat(m.mark)
	return err == nil
}
