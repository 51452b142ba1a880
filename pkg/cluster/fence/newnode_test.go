package fence_test

import (
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// TestCheckNew: a new node must not bring the BMC of another machine. A fence of the new node would
// power off that machine.
func TestCheckNew(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		bmc      machine
		own      string // GUID that the node read from its own BMC
		machines map[core.NodeName]string
		guid     string
		err      error
	}{
		"its system UUID":        {bmc: machine{guid: ourGUID}, machines: map[core.NodeName]string{"n1": otherGUID, "n2": ourGUID}, guid: ourGUID},
		"its own BMC's GUID":     {bmc: machine{guid: ourGUID}, own: ourGUID, guid: ourGUID},
		"a GUID without meaning": {bmc: machine{guid: ourGUID}, machines: map[core.NodeName]string{"n1": otherGUID, "n2": ""}},
		"one GUID for all":       {bmc: machine{guid: ourGUID}, machines: map[core.NodeName]string{"n1": ourGUID, "n2": ourGUID}},
		"swapped with n1":        {bmc: machine{guid: ourGUID}, machines: map[core.NodeName]string{"n1": ourGUID, "n2": otherGUID}, err: fence.ErrIdentity},
		"another BMC":            {bmc: machine{guid: otherGUID}, own: ourGUID, err: fence.ErrIdentity},
		"says off":               {bmc: machine{guid: ourGUID, off: true}, own: ourGUID, err: fence.ErrIdentity},
		"wrong password":         {bmc: machine{guid: ourGUID, fails: ipmi.ErrPassword}, own: ourGUID, err: ipmi.ErrPassword},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := core.NodeSpec{Name: "n2", BMC: &core.BMCSpec{GUID: row.own}}
			guid, err := fence.CheckNew(t.Context(), &row.bmc, node, row.machines)
			if guid != row.guid || !errors.Is(err, row.err) {
				t.Errorf("GUID %q, %v; want %q, %v", guid, err, row.guid, row.err)
			}
		})
	}
}
