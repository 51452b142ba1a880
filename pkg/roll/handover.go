package roll

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// isTurnedBack reports whether a front-end's volume was rolled back or restored after the roll had stopped some of its VMs.
// I3: the database may then give such a VM a disk that belongs to another one by now.
func (p *poll) isTurnedBack(service core.ServiceName) bool {
	return len(p.roll.StoppedVMs[service]) > 0 && p.roll.StoppedTurn[service] != p.state.Services[service].TurnedBack.At
}

// handOver adds the VMs that the roll can't start to opennebula.StoppedVMs. Their front-end then starts each one as soon
// as that is possible and safe, and the status names it until then.
func (p *poll) handOver(ctx context.Context) error {
	for _, service := range p.state.ServiceNames() {
		if len(p.roll.StoppedVMs[service]) == 0 {
			continue
		}
		command, err := opennebula.StoppedVMs.Put(p.state, string(service), p.withStoppedVMs(service))
		if err == nil {
			command.Service = service
			err = p.Commit(ctx, command)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *poll) withStoppedVMs(service core.ServiceName) opennebula.Stopped {
	vms := p.roll.StoppedVMs[service]
	row := opennebula.StoppedOf(p.state, service)
	if row.IsEmpty() {
		row = opennebula.Stopped{Due: p.now} // otherwise a power failure may hold the row's VMs back, and these with them
	}
	turn := p.state.Services[service].TurnedBack.At
	row.Doubtful = row.DoubtfulAfter(turn)
	if p.isTurnedBack(service) {
		row.Doubtful = opennebula.SortedSet(slices.Concat(row.Doubtful, vms))
	}
	row.VMs = opennebula.SortedSet(slices.Concat(row.VMs, vms))
	row.ByOpenNebula = opennebula.SortedSet(slices.Concat(row.ByOpenNebula, vms))
	row.Turn = turn
	row.Since = p.now
	row.Until = p.now.Add(restartTimeout) // a guest may still act on its shutdown request
	return row
}
