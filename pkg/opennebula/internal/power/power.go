// Package power classifies a node or standalone host as up, silent, proven off or unknown. The automatic restart
// of VMs and the repair by an operator both decide from this classification.
package power

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// State is what keepone knows of a machine.
type State int

const (
	Unknown State = iota // it is late, boots, or is heard although it was proven off
	Up
	Silent // no heartbeats, and no proof
	Off    // proven for the whole machine, and not heard or seen on since
)

// Machine is a node, or a host with keepone-guard.
type Machine struct {
	Name   core.NodeName
	IsNode bool
	State  State
	// Down is its newest proof or boot. Nothing that was started on it before runs any more. 0: none is known.
	Down   core.Time
	Proof  core.ProofKind // of Down
	Heard  core.Time      // its last heartbeat before Down, or before it fell silent
	Silent time.Duration
	BMC    BMCReading // while it is silent
	OffAt  core.Time  // with Off: its proof, or the newest attempt to read its BMC
}

// BMCReading is the answer of a BMC. Without on and off there was none.
type BMCReading struct {
	On, Off bool
	Failure string
}

// OfNode returns what State and a leader's view say about a node.
func OfNode(s *core.State, v core.View, name core.NodeName, now core.Time) Machine {
	node, seen, kept := s.Nodes[name], v.Nodes[name], s.Machines[name]
	m := Machine{Name: name, IsNode: true, Down: kept.LastDown(), Proof: core.ProofRebooted, Heard: kept.Heard}
	proof, fenced := s.FencedNode(v, name)
	switch {
	case seen.Live == core.LiveOnline && node.State == core.NodeOnline && seen.BootID == node.BootID:
		m.State = Up
	case seen.Live == core.LiveUnknown: // it may have booted, and a new leader has not heard it yet
	case fenced: // I3
		m.State, m.Proof, m.OffAt = Off, proof.Kind, proof.At
	case node.State != core.NodeFenced && seen.Live != core.LiveOnline && !s.IsHeard(v, name):
		m.State, m.Silent, m.Heard = Silent, seen.Silent, now.Add(-seen.Silent)
		m.BMC = BMCReading{On: seen.SignsOfLife.Power == "on", Off: seen.SignsOfLife.Power == "off"}
		if !m.BMC.On && !m.BMC.Off && seen.SignsOfLife.Power != core.PowerPending {
			m.BMC.Failure = seen.SignsOfLife.Power
		}
	}
	return m
}

const (
	// OffValid is less than a machine needs from its power-on until it can start a VM. A node may do that before its
	// guard is heard: a deployment that hangs in ssh goes on.
	OffValid = 15 * time.Second
	// readAgain leaves a pass the rest of OffValid. againLimit bounds that reading.
	readAgain  = 10 * time.Second
	againLimit = time.Second
)

// Cluster is keepone's cluster, as a Reader needs it.
type Cluster interface {
	table.Cluster
	Now() core.Time
	// OwnView returns what this node sees. It does not wait.
	OwnView(core.State) core.View
}

// Reader classifies all machines. It reads a BMC where State is not enough.
type Reader struct {
	Cluster Cluster
	// IsOff reads a BMC.
	IsOff func(context.Context, core.NodeName) (bool, error)
	Log   *slog.Logger

	offRead map[core.NodeName]offReading
}

// stillOff reads the BMC of a node again whose proof is not new (I3). The proof counts if the BMC does not answer.
func (r *Reader) stillOff(ctx context.Context, m Machine, last offReading) (Machine, offReading) {
	now := r.Cluster.Now()
	if last.at < m.OffAt {
		last = offReading{at: m.OffAt}
	}
	if now.Sub(last.at) > readAgain {
		ctx, cancel := clock.WithTimeout(ctx, againLimit)
		defer cancel()
		off, err := r.IsOff(ctx, m.Name)
		last = offReading{at: now, on: err == nil && !off || err != nil && last.on}
	}
	if m.OffAt = last.at; last.on {
		m.State = Unknown
	}
	return m, last
}

// offReading is the newest attempt to read the BMC of a node that was proven off.
type offReading struct {
	at core.Time
	on bool
}

// bmcLimit bounds the reading of a host's BMC. One that is dead is read again in the next pass, and must not
// delay the VMs of other hosts for long.
const bmcLimit = 4 * time.Second

// hostOf returns what is known about a host with keepone-guard. It reads the BMC of a silent one, because State
// does not have its heartbeats.
func (r *Reader) hostOf(ctx context.Context, s *core.State, name core.NodeName, guard opennebula.Guard, seen core.HostView) Machine {
	m := Machine{Name: name, Down: guard.Booted, Proof: core.ProofRebooted}
	proof, proven := s.FencedHost(name)
	if proven && proof.At > guard.Booted {
		m.Down, m.Proof = proof.At, proof.Kind
	}
	switch seen.Live {
	case core.LiveOnline:
		if seen.BootID != guard.Boot {
			r.noteBoot(ctx, name, seen.BootID) // the next pass has it
		} else if m.Down == guard.Booted { // otherwise its BMC was wrong
			m.State = Up
		}
		return m
	case core.LiveUnknown:
		return m
	case core.LiveSuspect, core.LiveDown:
	}
	m.State, m.Silent, m.Heard = Silent, seen.Silent, r.Cluster.Now().Add(-seen.Silent)
	ctx, cancel := clock.WithTimeout(ctx, bmcLimit)
	defer cancel()
	off, err := r.IsOff(ctx, name)
	switch m.BMC = (BMCReading{On: err == nil && !off, Off: err == nil && off}); {
	case m.Down > guard.Booted && m.BMC.Off: // I3
		m.State, m.OffAt = Off, r.Cluster.Now()
	case m.Down > guard.Booted: // it was switched on, and may boot
		m.State = Unknown
	case err != nil:
		m.BMC.Failure = "nothing (" + err.Error() + ")"
	}
	return m
}

// noteBoot stores that a host is heard with another boot.
func (r *Reader) noteBoot(ctx context.Context, name core.NodeName, boot core.BootID) {
	_, err := table.Commit(ctx, r.Cluster, func(s *core.State) (core.Command, error) {
		row, has := opennebula.Guards.Get(s, string(name))
		if !has || row.Value.Boot == boot {
			return nil, nil
		}
		return opennebula.Guards.Put(s, string(name), opennebula.Guard{Boot: boot, Booted: r.Cluster.Now()})
	})
	if err != nil {
		r.Log.Warn("store the boot of a host", "host", string(name), "err", err)
	}
}

// Machines returns the nodes that may run virtual machines and the hosts with a guard, sorted by name.
func (r *Reader) Machines(ctx context.Context, s *core.State, v core.View) []Machine {
	var all []Machine
	for _, name := range s.NodeNames() {
		if spec := s.Spec.Node(name); spec != nil && !spec.Witness {
			all = append(all, OfNode(s, v, name, r.Cluster.Now()))
		}
	}
	guards, own := opennebula.Guards.All(s), r.Cluster.OwnView(*s)
	hosts := slices.DeleteFunc(slices.Clone(s.Spec.Hosts), func(h core.HostSpec) bool { _, has := guards[string(h.Name)]; return !has })
	found, read := make([]Machine, len(hosts)), make([]offReading, len(all))
	var readings clock.Group
	for i, m := range all {
		if last := r.offRead[m.Name]; m.State == Off {
			readings.Go(ctx, func(ctx context.Context) { all[i], read[i] = r.stillOff(ctx, m, last) })
		}
	}
	for i, host := range hosts {
		seen := own.Hosts[host.Name]
		if leader, has := v.Hosts[host.Name]; has && seen.Live != core.LiveOnline && (leader.Live == core.LiveOnline || leader.Silent < seen.Silent) {
			seen = leader
		}
		readings.Go(ctx, func(ctx context.Context) {
			found[i] = r.hostOf(ctx, s, host.Name, guards[string(host.Name)].Value, seen)
		})
	}
	readings.Wait()
	r.offRead = map[core.NodeName]offReading{}
	for i, m := range all {
		r.offRead[m.Name] = read[i]
	}
	return append(all, found...)
}
