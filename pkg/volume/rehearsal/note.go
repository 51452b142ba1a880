package rehearsal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

// note is on disk while a rehearsal may have a snapshot or a clone in Ceph, so that these are removed after a power cut.
type note struct {
	Volume   core.VolumeSpec
	Snapshot string `json:",omitempty"` // that the rehearsal took for itself
}

func (r *Runner) notes() string { return filepath.Join(r.DataDir, "rehearsals") }

func (r *Runner) path(service core.ServiceName) string {
	return filepath.Join(r.notes(), string(service)+".json")
}

func (r *Runner) write(service core.ServiceName, n note) error {
	text, err := json.Marshal(n)
	if err == nil {
		err = os.MkdirAll(r.notes(), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(r.path(service), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("record the rehearsal: %w", err)
	}
	return nil
}

// forget removes the snapshot and the note. The clone is gone: a snapshot with a clone can't be
// removed.
func (r *Runner) forget(ctx context.Context, service core.ServiceName, n note) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if n.Snapshot != "" {
		if err := r.Snapshots.Remove(ctx, service, n.Snapshot); err != nil {
			return fmt.Errorf("remove snapshot %s: %w", n.Snapshot, err)
		}
	}
	return os.Remove(r.path(service))
}

// cleanUp removes what an earlier rehearsal of the service left.
func (r *Runner) cleanUp(ctx context.Context, service core.ServiceName) error {
	text, err := os.ReadFile(r.path(service))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var n note
	if err == nil {
		err = json.Unmarshal(text, &n)
	}
	if err != nil {
		return fmt.Errorf("read the record of a rehearsal: %w", err)
	}
	const noSnapshot = ""
	clone, err := r.Start(ctx, r.order(core.ServiceSpec{Name: service, Volume: n.Volume}, noSnapshot), func(string) {})
	if err == nil {
		err = clone.End()
	}
	if err != nil {
		return err
	}
	return r.forget(ctx, service, n)
}

// CleanUp removes what earlier rehearsals left, after a power cut or a killed daemon. It repeats that until it
// succeeds or ctx is done.
func (r *Runner) CleanUp(ctx context.Context, pause func(context.Context) error) {
	for ctx.Err() == nil {
		left := false
		entries, _ := os.ReadDir(r.notes())
		for _, entry := range entries {
			name, isNote := strings.CutSuffix(entry.Name(), ".json")
			service := core.ServiceName(name)
			if !isNote || !r.begin(service) { // a new rehearsal does it itself
				continue
			}
			err := r.cleanUp(ctx, service)
			r.end(service)
			if err != nil {
				left = true
				r.Log.Warn("can't remove what a rehearsal left; trying again", "service", name, "err", err)
				continue
			}
			r.Log.Info("removed what a rehearsal left", "service", name)
		}
		if !left || pause(ctx) != nil {
			return
		}
	}
}
