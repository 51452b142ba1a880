package setup

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
)

// TestCheckFindsEachDefect: a defect of the setup would otherwise show only when a host is lost.
func TestCheckFindsEachDefect(t *testing.T) {
	type change = func(*memoryCloud)
	intact := func(*memoryCloud) {}
	remove := func(path string) change { return func(m *memoryCloud) { delete(m.files, path) } }
	chmod := func(path, mode string) change {
		return func(m *memoryCloud) { m.setFile(path, func(f *oned.File) { f.Mode = mode }) }
	}
	result := func(command string, r accesstest.CommandResult) change {
		return func(m *memoryCloud) { m.results[command] = r }
	}
	dropIn := faststart.Boot()[0].Path
	for name, c := range map[string]struct {
		change change
		what   string
		ok     bool
		says   string
	}{
		"the program is intact":   {intact, "program", true, "is installed"},
		"the program is writable": {chmod(program, "777"), "program", false, "must belong to root"},
		"oneadmin owns the program": {
			func(m *memoryCloud) { m.setFile(program, func(f *oned.File) { f.User.UID = 9869 }) }, "program", false, "must belong to root",
		},
		"OpenNebula was removed":       {remove(hookScript), "script", false, "install OpenNebula"},
		"the script is missing":        {remove(script), "script", false, "is missing"},
		"the script is not executable": {chmod(script, "644"), "script", false, "is not keepone's"},
		"an unrelated hook":            {func(m *memoryCloud) { m.addHook("mail", "mail.sh") }, "hook", true, "restarts the VMs"},
		"a second hook":                {func(m *memoryCloud) { m.addHook("mine", "ft/host_error.rb") }, "hook", false, "both run"},
		"a socket without the program": {remove(program), "socket", true, "keepone.sock exists"},
		"keepone does not respond":     {result("list", accesstest.CommandResult{Hangs: true}), "socket", false, "got no response from keepone"},
		"the program can't start":      {result("list", accesstest.CommandResult{Err: accesstest.ErrBroken}), "socket", false, "does not run in the container"},
		"the drivers can't be listed":  {result("drivers", accesstest.CommandResult{Err: accesstest.ErrBroken}), "drivers", false, accesstest.ErrBroken.Error()},
		"a drop-in is missing":         {remove(dropIn), "start", false, dropIn + " is missing or changed"},
		"a drop-in is unreadable":      {chmod(dropIn, "600"), "start", false, dropIn + " is missing or changed"},
		"no hosts":                     {func(m *memoryCloud) { m.cloud.Hosts = nil }, "hosts", true, "no hosts yet"},
		"no leader":                    {func(m *memoryCloud) { accesstest.LoseQuorum(m.Daemon) }, "hosts", false, "their monitoring can't be checked"},
		"keepone restarts VMs":         {intact, "restart", true, "keepone restarts the VMs"},
		"the hook restarts VMs": {
			func(m *memoryCloud) { m.cluster.ChangeSpec(func(spec *core.ServiceSpec) { spec.Guests.ByHook = true }) }, "restart", true, `restart_by = "hook"`,
		},
		"the setup is not recorded": {
			func(m *memoryCloud) { m.cluster.Change(func(s *core.State) { s.Tables = nil }) }, "restart", true, "within seconds after `keepone opennebula setup one`",
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newInstalledCloud(t)
			c.change(m)
			if got := checkOf(m.check(t).Checks, c.what); got.OK != c.ok || !strings.Contains(got.Text, c.says) {
				t.Errorf("%+v, want %t and %q", got, c.ok, c.says)
			}
		})
	}
}

// TestCheckOfPools: only a missing capability is a fault of the setup. The advice depends on whether the setup has
// recorded the pools.
func TestCheckOfPools(t *testing.T) {
	noCapability := &fault.Failure{Code: fault.CodeNoCap, Message: "permission denied"}
	for name, c := range map[string]struct {
		recorded []string
		err      error
		ok       bool
		says     string
	}{
		"readable":                {nil, nil, true, "can find the locks of lost VMs in vms"},
		"Ceph does not respond":   {nil, accesstest.ErrBroken, true, "can't check the pools"},
		"another Ceph cluster":    {nil, &fault.Failure{Code: fault.CodeUnknown, Message: "no such pool"}, true, "can't check the pools"},
		"a new pool":              {nil, noCapability, false, "Run `keepone opennebula setup one`"},
		"the capability is wrong": {[]string{"vms"}, noCapability, false, "`keepone ceph setup` prints"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMemoryCloud(t)
			accesstest.PutRow(t, m.Daemon, opennebula.Setups, "one", opennebula.Setup{Pools: c.recorded})
			m.cloud.CephPool, m.Pools = "vms", checkedPools{err: c.err}
			done := m.check(t)
			if got := checkOf(done.Checks, "pools"); got.OK != c.ok || !strings.Contains(got.Text, c.says) {
				t.Errorf("%+v, want %t and %q", got, c.ok, c.says)
			}
			if slices.Contains(done.Unreadable, "vms") == c.ok {
				t.Errorf("unreadable pools: %q", done.Unreadable)
			}
		})
	}
}

func TestPoolsAreCheckedOnlyIfKeeponeNeedsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := checkOf(newInstalledCloud(t).check(t).Checks, "pools"); got.What != "" {
			t.Errorf("without a datastore on Ceph: %+v", got)
		}
		m := newMemoryCloud(t)
		m.cloud.CephPool = "vms"
		if got := checkOf(m.check(t).Checks, "pools"); got.What != "" {
			t.Errorf("before the setup: %+v", got)
		}
	})
}
