package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// database is an OpenNebula with the hosts n1 and n2, and VMs on n1. n2 has room for one of them.
type database struct {
	hosts []oned.Offer
	vms   []oned.Details
	rules map[int]oned.Rules
	fails string
}

func newDatabase() *database {
	db := &database{}
	for id, name := range []string{"n1", "n2"} {
		db.hosts = append(db.hosts, oned.Offer{Host: oned.Host{ID: id, Name: name, State: oned.HostMonitored}, Driver: "kvm", Free: oned.Size{Memory: 1}})
	}
	db.add("RUNNING")
	return db
}

func (db *database) add(state string) *oned.Details {
	d := oned.Details{Placements: []oned.Placement{{Driver: "ceph"}}, Needs: oned.Needs{Size: oned.Size{Memory: 1}}}
	d.State, d.LCM = stateNumbers(state)
	db.vms = append(db.vms, d)
	return &db.vms[len(db.vms)-1]
}

func (db *database) failure(method string) error {
	if db.fails == method {
		return errors.New("no response")
	}
	return nil
}

func (db *database) Offers(context.Context) ([]oned.Offer, error) {
	return db.hosts, db.failure("hosts")
}

func (db *database) VMs(context.Context) (all []oned.VM, _ error) {
	for id, d := range db.vms {
		all = append(all, oned.VM{ID: id, Name: fmt.Sprint("vm", id), State: d.State, LCM: d.LCM, HostID: d.Last().HostID})
	}
	return all, nil
}

func (db *database) Details(_ context.Context, vm int) (oned.Details, error) {
	return db.vms[vm], db.failure("details")
}

func (db *database) SharedDatastores(context.Context) (map[int]bool, error) {
	return map[int]bool{0: true}, nil
}

func (*database) Tenants(context.Context) (map[int]oned.Tenant, error) { return nil, nil }

func (*database) Replicas(context.Context) (map[int][]int, error) { return nil, nil }

func (db *database) GroupRules(context.Context) (map[int]oned.Rules, error) {
	return db.rules, db.failure("rules")
}

func (db *database) predict(ctx context.Context, node core.NodeName) (opennebula.Migration, error) {
	return PredictMigration(ctx, db, &core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}}, "one", node)
}

func TestWhichVMsCannotMigrate(t *testing.T) {
	inState := func(state string) func(*database) {
		return func(db *database) { db.vms[0].State, db.vms[0].LCM = stateNumbers(state) }
	}
	pciInState := func(state string) func(*database) {
		return func(db *database) {
			inState(state)(db)
			db.vms[0].Needs.PCI = true
		}
	}
	locked := func(level oned.Lock) func(*database) { return func(db *database) { db.vms[0].Lock = level } }
	fullTarget := func(name string, state oned.HostState) func(*database) {
		return func(db *database) { db.hosts[1].Name, db.hosts[1].State, db.hosts[1].Free = name, state, oned.Size{} }
	}
	for name, c := range map[string]struct {
		change func(*database)
		want   string // "ID running stoppable: reason"
	}{
		"ordinary":         {func(*database) {}, ""},
		"TPM":              {func(db *database) { db.vms[0].TPM = "tpm-crb" }, ""},
		"PCI":              {pciInState("RUNNING"), "0 true true: it has a PCI device of n1"},
		"PCI, backup":      {pciInState("BACKUP"), "0 false true: it has a PCI device"},
		"PCI, off":         {pciInState("POWEROFF"), ""},
		"PCI, shuts down":  {pciInState("SHUTDOWN_POWEROFF"), ""},
		"PCI, migrates":    {pciInState("MIGRATE"), ""},
		"block device":     {func(db *database) { db.vms[0].Needs.Drivers = []string{"dev"} }, "0 true true: its disk is a block device of n1"},
		"unknown":          {inState("UNKNOWN"), "0 false false: it is in the state UNKNOWN"},
		"failed":           {inState("EPILOG_FAILURE"), "0 false false: it is in the state EPILOG_FAILURE"},
		"lock admin":       {locked(oned.LockAdmin), "0 true true: it is locked (admin)"},
		"lock manage":      {locked(oned.LockManage), "0 true false: it is locked (manage)"},
		"lock use":         {locked(oned.LockUse), "0 true false: it is locked (use)"},
		"requirement":      {func(db *database) { db.vms[0].Needs.Requirements = []string{"ID = 0"} }, "0 true true: no other host meets its requirement ID = 0"},
		"odd requirement":  {func(db *database) { db.vms[0].Needs.Requirements = []string{"(("} }, ""},
		"group":            {func(db *database) { db.rules = map[int]oned.Rules{0: {Only: []int{0}}} }, "0 true true: its VM group allows no other host"},
		"room for one":     {func(db *database) { db.add("RUNNING").Needs.Priority = 1 }, "0 true true: no host that it may use has enough free memory"},
		"full":             {fullTarget("n2", oned.HostMonitored), "0 true true: no host that it may use"},
		"disabled":         {fullTarget("n2", oned.HostDisabled), "0 true true: no other host of its cluster is in use"},
		"just enabled":     {fullTarget("n2", oned.HostInit), ""},
		"node in error":    {fullTarget("n2", oned.HostError), ""},
		"host is in error": {fullTarget("kvm7", oned.HostError), "0 true true: no other host of its cluster is in use"},
	} {
		db := newDatabase()
		c.change(db)
		migration, err := db.predict(t.Context(), "n1")
		got := ""
		for _, vm := range migration.Unmovable {
			got += fmt.Sprintf("%d %t %t: %s", vm.ID, vm.Running, vm.Stoppable, vm.Reason)
		}
		if err != nil || !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || len(migration.Copied) > 0 {
			t.Errorf("%s: %q, %v. Want %q", name, got, err, c.want)
		}
	}
}

func TestVMsOfAMigration(t *testing.T) {
	db := newDatabase()
	db.vms[0].Placements[0].Datastore = 100
	db.add("POWEROFF")
	db.add("RUNNING").Placements[0].HostID = 1
	db.add("MIGRATE").Placements[0].HostID = 1
	db.add("BOOT_MIGRATE_FAILURE").Placements[0].HostID = 1
	migration, err := db.predict(t.Context(), "n1")
	copied := []opennebula.MigratingVM{{Service: "one", ID: 0, Name: "vm0"}}
	if err != nil || !slices.Equal(migration.Listed, []int{0, 3}) || !slices.Equal(migration.Copied, copied) || len(migration.Unmovable) > 0 {
		t.Errorf("%+v, %v", migration, err)
	}
	if migration, err := newDatabase().predict(t.Context(), "n3"); err != nil || len(migration.Listed) > 0 {
		t.Errorf("a node that is not a host: %+v, %v", migration, err)
	}
	for _, db.fails = range []string{"hosts", "details", "rules"} {
		if _, err := db.predict(t.Context(), "n1"); err == nil {
			t.Errorf("it predicts without the %s", db.fails)
		}
	}
}

func (*database) Version(context.Context) (string, error) { return "6.10.0", nil }
