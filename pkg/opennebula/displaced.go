package opennebula

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// DisplacedVMs contains a row for each front-end of which keepone has moved VMs to other hosts. The restart and the drain add
// to it, and `keepone vm return` migrates the VMs back.
var DisplacedVMs = table.Table[Displaced]{Name: "displaced-vms"}

// Displaced lists the VMs that are away from their home, which is the host from which keepone has first moved them.
type Displaced []DisplacedGroup

// DisplacedGroup lists the VMs with the same Displacement.
type DisplacedGroup struct {
	Displacement
	VMs []int
}

// Displacement is where a VM comes from, and where keepone has put it. Hosts have OpenNebula's names.
type Displacement struct {
	Home string
	On   string `json:",omitempty"` // empty if OpenNebula's scheduler has chosen the host
	// BreaksRule means that its soft VM group does not allow that host.
	BreaksRule bool `json:",omitempty"`
}

// IsOn reports whether a VM on the host is where keepone has put it. Otherwise somebody else has moved it since.
func (d Displacement) IsOn(host string) bool { return host != d.Home && (d.On == "" || d.On == host) }

// DisplacedOf returns the displacement of each VM of a front-end. The result is not nil.
func DisplacedOf(s *core.State, service core.ServiceName) Displacements {
	row, _ := DisplacedVMs.Get(s, string(service))
	all := Displacements{}
	for _, group := range row.Value {
		for _, vm := range group.VMs {
			all[vm] = group.Displacement
		}
	}
	return all
}

// Displacements contains the displacement of each VM.
type Displacements map[int]Displacement

// NoteMove records that keepone moves a VM. to is empty if the host is not known yet.
func (all Displacements) NoteMove(vm int, from, to string, breaksRule bool) {
	home := from
	if earlier, isAway := all[vm]; isAway && earlier.IsOn(from) {
		home = earlier.Home
	}
	if home == to && !breaksRule {
		delete(all, vm)
		return
	}
	all[vm] = Displacement{Home: home, On: to, BreaksRule: breaksRule}
}

// ChangeDisplaced returns the change of a front-end's row that edit makes.
func ChangeDisplaced(service core.ServiceName, edit func(Displacements)) table.Change {
	return func(s *core.State) (core.Command, error) {
		all := DisplacedOf(s, service)
		edit(all)
		var row Displaced
		index := map[Displacement]int{}
		for _, vm := range slices.Sorted(maps.Keys(all)) {
			at, hasGroup := index[all[vm]]
			if !hasGroup {
				at = len(row)
				index[all[vm]] = at
				row = append(row, DisplacedGroup{Displacement: all[vm]})
			}
			row[at].VMs = append(row[at].VMs, vm)
		}
		return PutOfService(s, DisplacedVMs, service, row, len(row) == 0)
	}
}

// PutOfService returns the command that stores the row of a service, or removes one that is empty. It returns nil if the row is
// unchanged.
func PutOfService[T any](s *core.State, t table.Table[T], service core.ServiceName, value T, isEmpty bool) (core.Command, error) {
	stored, hasRow := s.Rows(t.Name)[string(service)]
	command, err := t.Put(s, string(service), value)
	switch {
	case err != nil:
		return nil, err
	case isEmpty && hasRow:
		return t.Remove(s, string(service)), nil
	case isEmpty, command.Value == stored.Value:
		return nil, nil
	}
	command.Service = service
	return command, nil
}
