package app

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestInterruptedFounding: if the daemon ends while it founds the cluster, its next start completes that.
func TestInterruptedFounding(t *testing.T) {
	for name, committed := range map[string][]core.Command{
		"before the first command":       nil,
		"before the first member joined": {core.Init{Cluster: "first", Level: core.Level, Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}}}}},
	} {
		t.Run(name, func(t *testing.T) {
			file := initiated(t)
			founding := filepath.Join(file.DataDir, config.FirstDocumentFile)
			if err := os.Rename(founding, founding+".aside"); err != nil {
				t.Fatal(err)
			}
			a := started(t, file)
			err := a.replica.Bootstrap(t.Context(), committed...)
			a.Stop()
			if err := errors.Join(err, os.Rename(founding+".aside", founding)); err != nil {
				t.Fatal(err)
			}
			a = started(t, file)
			defer a.Stop()
			state := a.replica.State()
			if _, member := state.Nodes["n1"]; !member || state.Cluster == "" || committed != nil && state.Cluster != "first" {
				t.Errorf("cluster %q, nodes %v", state.Cluster, state.Nodes)
			}
			if _, err := os.Stat(founding); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the file for the founding is still there: %v", err)
			}
		})
	}
}
