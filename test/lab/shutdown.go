package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// askedToShutDown has the last word of a call of the stand-in for systemctl.
const askedToShutDown = "/var/lib/keepone/asked-of-systemctl"

// ObeyShutdowns gives nodes without systemd a systemctl that reboots them or switches them off. A node for which
// returns is false stays off after a reboot. stop waits for shutdowns that have begun.
func (l *Lab) ObeyShutdowns(ctx context.Context, returns func(*Node) bool) (stop func(), err error) {
	program := "#!/bin/sh\ncase $* in *reboot | *poweroff) echo \"$*\" >" + askedToShutDown + ".new && mv " + askedToShutDown + ".new " + askedToShutDown + " ;; *) exit 1 ;; esac\n"
	if err := l.Install("/usr/local/sbin/systemctl", []byte(program)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, n := range l.nodes {
		all.Go(func() {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				asked, err := os.ReadFile(n.Path(askedToShutDown))
				if err != nil {
					continue
				}
				if err = errors.Join(n.shutDown(ctx), os.Remove(n.Path(askedToShutDown))); strings.Contains(string(asked), "reboot") && returns(n) {
					err = errors.Join(err, n.PowerOn(ctx))
				}
				l.Logf("%s: systemctl %s: %v", n.Name, strings.TrimSpace(string(asked)), err)
			}
		})
	}
	return func() { cancel(); all.Wait() }, nil
}

// shutDown ends the programs in the order of their units, and then the power.
func (n *Node) shutDown(ctx context.Context) error {
	stopped := n.StopPacemaker(ctx)
	_, err := n.Exec(ctx, "keepone", "service", "stop", "--shutdown", "--yes")
	return errors.Join(stopped, err, n.Stop(ctx, Daemon), n.Stop(ctx, Guard), n.lab.ceph.saveStore(ctx, n), n.PowerCut(ctx))
}

// saveStore ends the OSD of a node in good order. It then writes its memory to the node's disk.
func (c *ceph) saveStore(ctx context.Context, n *Node) error {
	if c == nil || !c.spread || n.Index > c.count() {
		return nil
	}
	name := "osd." + strconv.Itoa(n.Index-1)
	c.mu.Lock()
	d := c.daemons[name]
	c.mu.Unlock()
	if err := n.SignalProgram("ceph-osd", syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-d.ended:
		return writeFile(c.savedMark(n.Index-1), "", 0o600)
	case <-time.After(cephBound):
		return fmt.Errorf("%s has not ended", name)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *ceph) savedMark(i int) string { return c.hostPath(i, "saved") }

// AddCephManager starts a manager beside the nodes, without the modules that can be left out.
func (l *Lab) AddCephManager(ctx context.Context) error {
	c := l.ceph
	key, err := l.Ceph(ctx, "auth", "get-or-create", "mgr.x", "mon", "allow profile mgr", "osd", "allow *")
	if err != nil {
		return err
	}
	dir := filepath.Join(c.dir, "mgr")
	conf := c.conf("", dir+"/keyring") + fmt.Sprintf("run_dir = %[1]s\nmgr_data = %[1]s\nmgr_module_path = %[1]s\nlog_file = %[1]s/mgr.log\ncrash_dir = %[1]s\n", dir)
	if err := errors.Join(writeFile(dir+"/keyring", key+"\n", 0o600), writeFile(dir+"/ceph.conf", conf, 0o600)); err != nil {
		return fmt.Errorf("write the manager's files: %w", err)
	}
	return c.startWith("mgr", "x", dir, nil)
}
