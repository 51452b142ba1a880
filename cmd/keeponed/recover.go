//go:build cgo

package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/cmd/keeponed/app"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/power/daemon"
)

// runRecover does the work of `keepone recover`: it makes this node the only voter in its log. The
// lock on the log prevents it while the daemon runs.
func runRecover(path string, stdout io.Writer) error {
	file, err := config.LoadNode(path)
	if err != nil {
		return err
	}
	id, err := pki.Load(file.DataDir)
	if err != nil {
		return err
	}
	state, err := replica.Recover(replica.Options{
		Self: file.Name, Incarnation: id.Incarnation, DataDir: file.DataDir,
	})
	if err != nil {
		return err
	}
	// I4: the lost nodes may have fenced a service that is paused here, and this log would not show that.
	if err := release.AbandonPaused(file.RunDir); err != nil {
		return fmt.Errorf("keep paused services from continuing: %w", err)
	}
	// With its boot record this node would switch on the nodes that the operator has declared lost.
	if err := os.RemoveAll(filepath.Join(file.DataDir, daemon.DarkFile)); err != nil {
		return fmt.Errorf("remove the boot record: %w", err)
	}
	_, err = io.WriteString(stdout, recoverySummary(state, file.Name))
	return err
}

// runReset does the work of `keepone reset`.
func runReset(path string) error {
	file, err := config.LoadNode(path)
	if err != nil {
		return err
	}
	return app.Forget(file)
}

// recoverySummary describes the cluster that continues.
func recoverySummary(state core.State, self core.NodeName) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s continues alone with cluster %s, version %d of the cluster document.\n", self, state.Spec.Cluster, state.Document.Version)
	for _, name := range state.ServiceNames() {
		svc := state.Services[name]
		if svc.Grant == nil {
			fmt.Fprintf(&b, "  %s: runs on no node (epoch %d)\n", name, svc.Epoch)
			continue
		}
		fmt.Fprintf(&b, "  %s: runs on %s (epoch %d). If %s does not respond, it is fenced before %s starts on another node\n",
			name, svc.Grant.Node, svc.Epoch, svc.Grant.Node, name)
	}
	return b.String()
}
