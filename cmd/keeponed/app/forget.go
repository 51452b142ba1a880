package app

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/membership"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status/metrics"
)

// Forget removes what makes a node a member of its cluster: its identity, its log, and what it
// knows of the other members. The daemon and the guard must be stopped. Forget refuses while
// anything of a service is on the node. It keeps all volumes.
func Forget(file config.NodeFile) error {
	left := release.Leftovers(release.Paths{RunDir: file.RunDir, CgroupRoot: file.CgroupRoot, Volumes: file.VolumesDir})
	if len(left) > 0 {
		var all strings.Builder
		for _, l := range left {
			fmt.Fprintf(&all, "\n  %s: %s", l.Service, l.What)
		}
		return fmt.Errorf("parts of a service are still on this node; stop it (keepone service stop SERVICE --local), or reboot:%s", all.String())
	}
	return replica.WhileStopped(file.DataDir, func() error { return forget(file) })
}

func forget(file config.NodeFile) error {
	// The identity is removed first, because a member with its identity but without its log could vote twice.
	// After a partial failure, this can be repeated.
	if err := pki.Remove(file.DataDir); err != nil {
		return err
	}
	// A grant of the next cluster would be refused for its lower term or epoch.
	errs := []error{release.RemoveState(file.RunDir), guard.RemoveState(file.RunDir)}
	for _, name := range append(membership.Files(), "raft", config.FirstDocumentFile, fence.SettingsFile, metrics.CountersFile, "dark.json") {
		errs = append(errs, os.RemoveAll(filepath.Join(file.DataDir, name)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("forget the cluster: %w", err)
	}
	return nil
}
