package hostfence

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Every node watches the disk files of a machine from the beginning of its silence. So a guest that seldom writes has all of
// guests_after to show it, and the check before a power-off takes no time. No clock is compared with that of the file server.

const (
	stampsEvery = 3 * time.Second
	// leastChanges rules out a single change: a late write-back, a server that recovers the file, or a `touch`.
	leastChanges = 2
)

// diskFiles contains what this node has seen of the disk files of the silent machines.
type diskFiles struct {
	mu       sync.Mutex
	machines map[core.NodeName]*machineFiles
}

type machineFiles struct {
	files     map[string]diskFile
	isReading bool
}

type diskFile struct {
	stamp     string
	changes   int
	changedAt time.Time
}

// isWritten reports whether the file keeps changing, and has last done so after since.
func (f diskFile) isWritten(since time.Time) bool {
	return f.changes >= leastChanges && f.changedAt.After(since)
}

func (d *diskFiles) get(machine core.NodeName, file string) (seen diskFile, isRead bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m := d.machines[machine]; m != nil {
		seen, isRead = m.files[file]
	}
	return seen, isRead
}

// beginReading returns the record of a machine for its next reading, or nil while the last one still runs.
func (d *diskFiles) beginReading(machine core.NodeName) *machineFiles {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.machines == nil {
		d.machines = map[core.NodeName]*machineFiles{}
	}
	if d.machines[machine] == nil {
		d.machines[machine] = &machineFiles{files: map[string]diskFile{}}
	}
	m := d.machines[machine]
	if m.isReading {
		return nil
	}
	m.isReading = true
	return m
}

// finishReading records the result of Prober.Stamps.
func (d *diskFiles) finishReading(m *machineFiles, stamps map[string]string, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m.isReading = false
	for name, stamp := range stamps {
		file, isKnown := m.files[name]
		if isKnown && file.stamp != stamp {
			file.changes++
			file.changedAt = now
		}
		file.stamp = stamp
		m.files[name] = file
	}
}

func (d *diskFiles) forget(machine core.NodeName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.machines, machine)
}

// WatchDiskFiles reads the disk files of the VMs of silent machines until ctx is done.
func (s *Server) WatchDiskFiles(ctx context.Context) {
	var readings clock.Group
	defer readings.Wait()
	for clock.Pause(ctx, stampsEvery) == nil {
		state := s.Cluster.State()
		view := s.OwnView(state)
		for _, machine := range state.Spec.Machines() {
			files := s.filesToWatch(&state, view, machine.Name)
			if len(files) == 0 {
				s.diskFiles.forget(machine.Name)
				continue
			}
			if record := s.diskFiles.beginReading(machine.Name); record != nil {
				readings.Go(ctx, func(ctx context.Context) {
					// A share that does not respond is no failure, because a cluster file system blocks until the machine is fenced.
					stamps, _ := s.Prober.Stamps(ctx, files)
					s.diskFiles.finishReading(record, stamps, clock.Now(ctx))
				})
			}
		}
	}
}

// filesToWatch returns the disk files of a machine whose heartbeats are missing.
func (s *Server) filesToWatch(state *core.State, view core.View, machine core.NodeName) []string {
	isSilent := view.Nodes[machine].Live == core.LiveDown
	if state.Spec.Host(machine) != nil {
		isSilent = state.HasGuard(machine) && view.Hosts[machine].Live == core.LiveDown
	}
	if !isSilent || machine == s.Node {
		return nil
	}
	var files []string
	for _, vm := range recordedVMs(state, machine) {
		files = append(files, vm.Files...)
	}
	return files
}
