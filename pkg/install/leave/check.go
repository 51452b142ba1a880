package leave

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// spareBytes stay free on the node, whose Raft log or Ceph monitor may be on the same file system.
const spareBytes = 1 << 30

// check returns why the service can't leave now. It changes nothing.
func (d *departure) check(snapshot api.Snapshot) error {
	state := &snapshot.State
	spec := state.Spec.Service(d.Service)
	if spec == nil {
		return fmt.Errorf("there is no service %q: `keepone service list` shows them", d.Service)
	}
	hasBegun := d.copyID != ""
	isRunning := state.Services[d.Service].Grant != nil
	switch {
	case !d.has(markFile) && d.hasEntries():
		return fmt.Errorf("%s exists already: move it away, or choose another directory with --path", d.dir)
	case d.has("config"): // it may have newer data than the volume
		return fmt.Errorf("an earlier `keepone leave` has moved %s to %s. If that container is stopped, and keepone has not run the service since, `%s` starts it",
			d.Service, d.dir, d.lxcLine("lxc-start"))
	case !snapshot.Facts.Quorum:
		return errors.New("the cluster has no quorum: see `keepone status`")
	}
	if err := checkCloud(state); err != nil {
		return err
	}
	if err := checkDatabase(state, d.Service); err != nil {
		return err
	}
	mayBeRetired := !isRunning && (hasBegun || d.Force) // keepone could then never finish its work
	if err := checkRestarts(state, d.Service); err != nil && !mayBeRetired {
		return err
	}
	if !isRunning && !hasBegun && d.removesHooks(state) {
		return fmt.Errorf("%s is not running, so keepone can't remove its hook from OpenNebula: start it first, or add --keep-hooks", d.Service)
	}
	if _, err := net.InterfaceByName(spec.Network.Bridge); err != nil && spec.Network.Bridge != "" {
		return fmt.Errorf("this node has no bridge %s: run the command on a node that can run the service", spec.Network.Bridge)
	}
	return d.checkShares(snapshot, *spec)
}

func (d *departure) hasEntries() bool {
	entries, err := os.ReadDir(d.dir)
	return len(entries) > 0 || (err != nil && d.has("."))
}

// removesHooks reports whether the service is a front-end from which keepone is to remove itself.
func (d *departure) removesHooks(s *core.State) bool {
	return !d.KeepHooks && s.Spec.Service(d.Service).HasLogin()
}

// checkCloud refuses while a host is cut off from Ceph, because only keepone can release it safely.
func checkCloud(s *core.State) error {
	for _, machine := range s.Spec.Machines() {
		if opennebula.StorageFenceOf(s, machine.Name).IsActive() {
			return fmt.Errorf("%s is cut off from Ceph, and only keepone can release it safely: see `keepone status`", machine.Name)
		}
	}
	return nil
}

func (d *departure) checkShares(snapshot api.Snapshot, spec core.ServiceSpec) error {
	for _, share := range spec.Shares {
		if state, _ := volume.ShareStateOn(snapshot.Facts, snapshot.Facts.Self, spec.Name, share); state.Problem != "" && !share.Optional {
			return fmt.Errorf("on this node, %s", state.Problem)
		}
	}
	return d.checkSpace(snapshot)
}

// checkSpace compares with the usage that the holder reports. Without a holder, only the copy can find out.
func (d *departure) checkSpace(snapshot api.Snapshot) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(d.Path, &disk); err != nil {
		return fmt.Errorf("read %s: %w", d.Path, err)
	}
	free := disk.Bavail * uint64(disk.Bsize)
	grant := snapshot.State.Services[d.Service].Grant
	if grant == nil {
		return nil
	}
	use := volume.OwnUse.Of(snapshot.Facts.Own[grant.Node].Extra)[d.Service]
	if free < use.Used+spareBytes && !d.has(volume.ExportedRoot) {
		return fmt.Errorf("%s has %s free, and needs %s: free some space, or choose another directory with --path",
			d.Path, terminal.Size(free), terminal.Size(use.Used+spareBytes))
	}
	return nil
}
