package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"
)

// UPS is the driver dummy-ups of Network UPS Tools, with an upsd at LabAddress.
type UPS struct {
	lab     *Lab
	dir     string
	changes int
	Stop    func()

	cutRequests atomic.Int64
}

// AddUPS starts a UPS with the name "ups" that has mains and a full battery.
func (l *Lab) AddUPS(ctx context.Context) (*UPS, error) {
	u := &UPS{lab: l, dir: filepath.Join(l.Work, "nut")}
	err := errors.Join(
		writeFile(u.dir+"/ups.conf", "pollinterval = 1\n[ups]\ndriver = dummy-ups\nport = ups.dev\n", 0o600),
		writeFile(u.dir+"/upsd.conf", "LISTEN "+LabAddress+" 3493\n", 0o600), writeFile(u.dir+"/upsd.users", upsdUsers, 0o600), u.Set("OL", 100),
		os.MkdirAll(u.dir+"/server", 0o700),
	)
	ctx, cancel := context.WithCancel(ctx)
	var started []*exec.Cmd
	u.Stop = func() {
		cancel()
		for _, cmd := range started {
			_ = cmd.Wait() // it was killed
		}
	}
	start := func(state string, argv ...string) error {
		cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "-F", "-u", "root")...)
		cmd.Env = append(os.Environ(), "NUT_CONFPATH="+u.dir, "NUT_STATEPATH="+state, "NUT_ALTPIDPATH="+state)
		started = append(started, cmd)
		return cmd.Start()
	}
	listens := func() bool { _, err := os.Stat(u.dir + "/dummy-ups-ups"); return err == nil }
	err = errors.Join(
		err, start(u.dir, "/lib/nut/dummy-ups", "-a", "ups"), poll(ctx, cephBound, "dummy-ups", listens),
		u.addShutdownCommand(ctx, u.dir+"/dummy-ups-ups", u.dir+"/server/dummy-ups-ups"), start(u.dir+"/server", "/lib/nut/upsd"),
	)
	if err != nil {
		u.Stop()
		return nil, fmt.Errorf("start the UPS: %w", err)
	}
	return u, nil
}

// Set changes what the UPS reports. status has the words of ups.status, such as "OB LB".
func (u *UPS) Set(status string, charge int) error {
	u.lab.Logf("UPS: %s, %d%%", status, charge)
	u.changes++
	next, stamp := u.dir+"/next", time.Unix(int64(u.changes), 0) // the driver reads the file when its time is another second
	err := writeFile(next, fmt.Sprintf("battery.charge: %d\nbattery.runtime: %d\nups.delay.shutdown: 120\nups.status: %s\n", charge, 12*charge, status), 0o600)
	return errors.Join(err, os.Chtimes(next, stamp, stamp), os.Rename(next, u.dir+"/ups.dev"))
}
