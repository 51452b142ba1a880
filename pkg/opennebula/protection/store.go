package protection

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
)

// Commands returns the commands that store what the restart has to know of an inspection. It leaves out the rows that are unchanged.
func (in Inspected) Commands(state *core.State, service core.ServiceName, f Forecast, tried trial.Results) ([]core.Command, error) {
	storeTrials := func(state *core.State, service core.ServiceName, _ Forecast) (core.Command, error) {
		if len(tried.Kinds) == 0 && len(trial.Of(state, service).Kinds) == 0 {
			return nil, nil
		}
		return opennebula.PutOfService(state, trial.Table, service, tried, false)
	}
	var all []core.Command
	for _, store := range []func(*core.State, core.ServiceName, Forecast) (core.Command, error){in.storeForeignHosts, in.storeWrites, in.storeMissingLinks, storeTrials} {
		command, err := store(state, service, f)
		if err != nil {
			return nil, err
		}
		if command != nil {
			all = append(all, command)
		}
	}
	return all, nil
}

// put returns the command that stores the row of a front-end.
func put[T any](t table.Table[T], state *core.State, service core.ServiceName, value T) (core.Command, error) {
	command, err := t.Put(state, string(service), value)
	command.Service = service
	return command, err
}

// UpdateWrites returns where the VMs write after the inspection. A VM that was not read keeps its entry for as long as it exists.
func (in Inspected) UpdateWrites(last opennebula.Writes, f Forecast) opennebula.Writes {
	next := opennebula.Writes{Outside: map[string][]int{}}
	for _, vm := range f.VMs {
		part, isKnown := last.Of(vm.ID)
		if found, wasTried := in.VMs[vm.ID]; wasTried && found.Failure == "" {
			part, isKnown = found.WritesOutside, true
		}
		switch {
		case part != "":
			next.Outside[part] = append(next.Outside[part], vm.ID)
		case isKnown:
			next.OnlyCeph = append(next.OnlyCeph, vm.ID)
		}
	}
	slices.Sort(next.OnlyCeph)
	for _, vms := range next.Outside {
		slices.Sort(vms)
	}
	return next
}

func (in Inspected) storeWrites(state *core.State, service core.ServiceName, f Forecast) (core.Command, error) {
	last := opennebula.WritesOf(state, service)
	next := in.UpdateWrites(last, f)
	if slices.Equal(next.OnlyCeph, last.OnlyCeph) && maps.EqualFunc(next.Outside, last.Outside, slices.Equal) {
		return nil, nil
	}
	return put(opennebula.VMWrites, state, service, next)
}
