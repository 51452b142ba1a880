package restart

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// power is what keepone knows of a machine.
type power int

const (
	powerUnknown power = iota // it is late, boots, or is heard although it was proven off
	powerUp
	powerSilent // no heartbeats, and no proof
	powerOff    // proven for the whole machine, and not heard or seen on since
)

// machine is a node, or a host with keepone-guard.
type machine struct {
	name   core.NodeName
	isNode bool
	power  power
	// down is its newest proof or boot. Nothing that was started on it before runs any more. 0: none is known.
	down   core.Time
	proof  core.ProofKind // of down
	heard  core.Time      // its last heartbeat before down, or before it fell silent
	silent time.Duration
	bmc    bmcReading // while it is silent
	offAt  core.Time  // with powerOff: its proof, or the newest attempt to read its BMC
}

// bmcReading is the answer of a BMC. Without on and off there was none.
type bmcReading struct {
	on, off bool
	failure string
}

// nodeOf returns what State and a leader's view say about a node.
func nodeOf(s *core.State, v core.View, name core.NodeName, now core.Time) machine {
	node, seen, kept := s.Nodes[name], v.Nodes[name], s.Machines[name]
	m := machine{name: name, isNode: true, down: kept.LastDown(), proof: core.ProofRebooted, heard: kept.Heard}
	proof, fenced := s.FencedNode(v, name)
	switch {
	case seen.Live == core.LiveOnline && node.State == core.NodeOnline && seen.BootID == node.BootID:
		m.power = powerUp
	case seen.Live == core.LiveUnknown: // it may have booted, and a new leader has not heard it yet
	case fenced: // I3
		m.power, m.proof, m.offAt = powerOff, proof.Kind, proof.At
	case node.State != core.NodeFenced && seen.Live != core.LiveOnline && !s.IsHeard(v, name):
		m.power, m.silent, m.heard = powerSilent, seen.Silent, now.Add(-seen.Silent)
		m.bmc = bmcReading{on: seen.SignsOfLife.Power == "on", off: seen.SignsOfLife.Power == "off"}
		if !m.bmc.on && !m.bmc.off {
			m.bmc.failure = seen.SignsOfLife.Power
		}
	}
	return m
}

const (
	// offValid is less than a machine needs from its power-on until it can start a VM. A node may do that before its
	// guard is heard: a deployment that hangs in ssh goes on.
	offValid = 15 * time.Second
	// readAgain leaves a pass the rest of offValid. againLimit bounds that reading.
	readAgain  = 10 * time.Second
	againLimit = time.Second
)

// stillOff reads the BMC of a node again whose proof is not new (I3). The proof counts if the BMC does not answer.
func (r *Restarter) stillOff(ctx context.Context, m machine, last offReading) (machine, offReading) {
	now := r.Cluster.Now()
	if last.at < m.offAt {
		last = offReading{at: m.offAt}
	}
	if now.Sub(last.at) > readAgain {
		ctx, cancel := clock.WithTimeout(ctx, againLimit)
		defer cancel()
		off, err := r.Machines.IsOff(ctx, m.name)
		last = offReading{at: now, on: err == nil && !off || err != nil && last.on}
	}
	if m.offAt = last.at; last.on {
		m.power = powerUnknown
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
func (r *Restarter) hostOf(ctx context.Context, s *core.State, name core.NodeName, guard opennebula.Guard, seen core.HostView) machine {
	m := machine{name: name, down: guard.Booted, proof: core.ProofRebooted}
	proof, proven := s.FencedHost(name)
	if proven && proof.At > guard.Booted {
		m.down, m.proof = proof.At, proof.Kind
	}
	switch seen.Live {
	case core.LiveOnline:
		if seen.BootID != guard.Boot {
			r.noteBoot(ctx, name, seen.BootID) // the next pass has it
		} else if m.down == guard.Booted { // otherwise its BMC was wrong
			m.power = powerUp
		}
		return m
	case core.LiveUnknown:
		return m
	case core.LiveSuspect, core.LiveDown:
	}
	m.power, m.silent, m.heard = powerSilent, seen.Silent, r.Cluster.Now().Add(-seen.Silent)
	ctx, cancel := clock.WithTimeout(ctx, bmcLimit)
	defer cancel()
	off, err := r.Machines.IsOff(ctx, name)
	switch m.bmc = (bmcReading{on: err == nil && !off, off: err == nil && off}); {
	case m.down > guard.Booted && m.bmc.off: // I3
		m.power, m.offAt = powerOff, r.Cluster.Now()
	case m.down > guard.Booted: // it was switched on, and may boot
		m.power = powerUnknown
	case err != nil:
		m.bmc.failure = "nothing (" + err.Error() + ")"
	}
	return m
}

// noteBoot stores that a host is heard with another boot.
func (r *Restarter) noteBoot(ctx context.Context, name core.NodeName, boot core.BootID) {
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

// machines returns the nodes that may run virtual machines and the hosts with a guard, sorted by name.
func (r *Restarter) machines(ctx context.Context, s *core.State, v core.View) []machine {
	var all []machine
	for _, name := range s.NodeNames() {
		if spec := s.Spec.Node(name); spec != nil && !spec.Witness {
			all = append(all, nodeOf(s, v, name, r.Cluster.Now()))
		}
	}
	guards, own := opennebula.Guards.All(s), r.Cluster.OwnView(*s)
	hosts := slices.DeleteFunc(slices.Clone(s.Spec.Hosts), func(h core.HostSpec) bool { _, has := guards[string(h.Name)]; return !has })
	found, read := make([]machine, len(hosts)), make([]offReading, len(all))
	var readings clock.Group
	for i, m := range all {
		if last := r.offRead[m.name]; m.power == powerOff {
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
		r.offRead[m.name] = read[i]
	}
	return append(all, found...)
}
