package cephrotate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

func TestOldUserStaysUntilTheSwitchover(t *testing.T) {
	c := newTestCluster(t)
	c.rotate(Options{}, console.ExitUnknown, "the volume of one on n1 is mapped with the old key", "keepone switchover one")
	to := c.rotation().To
	for name := range c.nodes {
		if c.userOf(name) != to {
			t.Errorf("%s uses %s", name, c.userOf(name))
		}
	}

	// Neither a new keeponed nor a new start of the container maps the volume again.
	c.startDaemon("n1", c.nodes["n1"].nodeFile)
	for _, restart := range []bool{true, false} {
		n := c.nodes["n1"]
		n.beforeStart(&helper.Plan{Service: "one", Epoch: 1, Restart: restart, Volume: storage.Volume{Ceph: storage.Ceph{}.Following(n.user)}})
		c.rotate(Options{}, console.ExitUnknown, "mapped with the old key")
	}

	if user := c.grant("n3"); user != to {
		t.Fatalf("the volume is mapped as %s", user)
	}
	c.rotate(Options{}, console.ExitDone, "client.keepone is deleted")
	c.checkAccess()
	if len(c.users) != 1 || c.rotation().Phase != phaseNone {
		t.Errorf("users %v, rotation %+v", c.users, c.rotation())
	}
	if state := c.State(); strings.Contains(fmt.Sprint(state.Tables, state.History), c.users[to]) || len(state.WithoutSecretRows().Tables) != 1 {
		t.Errorf("State shows the key: %v", state.Tables)
	}
	if info, err := os.Stat(c.nodes["n1"].nodeFile); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("node file: %v, %v", info, err)
	}
}

// An older version, for example, has left no record of the mapping.
func TestMappingWithoutRecordIsOld(t *testing.T) {
	c := newTestCluster(t)
	n := c.nodes["n1"]
	c.must(os.Remove(n.mappingPath("one")))
	c.rotate(Options{}, console.ExitUnknown, "mapped with the old key")
	n.beforeStart(&helper.Plan{Service: "one", Epoch: 1, Restart: true, Volume: storage.Volume{Ceph: storage.Ceph{}.Following(n.user)}})
	c.rotate(Options{}, console.ExitUnknown, "mapped with the old key")
}

// The command is interrupted before and after each of its effects, and the service fails over at that moment.
func TestInterruptionAtEachStep(t *testing.T) {
	for step, interrupted := 1, true; interrupted; step++ {
		c := newTestCluster(t)
		mappedAs, effects := "keepone", 0
		interrupted = false
		c.beforeEffect = func() error {
			c.checkAccess()
			if c.users[mappedAs] == "" {
				t.Fatalf("step %d: the user of the mapped volume was deleted", step)
			}
			if effects++; effects != step {
				return nil
			}
			interrupted = true
			return errInterrupted
		}
		for runs := 0; c.rotation().Current == "" || c.rotation().Phase != phaseNone; runs++ {
			err := c.command(Options{}).run(t.Context())
			if runs == 4 {
				t.Fatalf("step %d: the rotation does not finish: %v", step, err)
			}
			mappedAs = c.grant("n3")
		}
		c.checkAccess()
		if len(c.users) != 1 || c.users["keepone"] != "" {
			t.Fatalf("step %d: Ceph has %v", step, c.users)
		}
		if !interrupted && step < 14 {
			t.Fatalf("a rotation has only %d steps", step)
		}
	}
}

func TestKernelThatLacksTheKeyTypeRefuses(t *testing.T) {
	c := newTestCluster(t)
	c.oldKernel = "n3"
	o := Options{KeyType: "aes256k"}
	c.rotate(o, console.ExitRefused, "n3 can't use the key: Linux 6.1", `mapper = "auto"`)
	if c.rotation().Phase != phasePreparing || c.userOf("n1") != "keepone" {
		t.Fatalf("nodes have switched: %+v", c.rotation())
	}
	c.rotate(Options{KeyType: "aes"}, console.ExitRefused, "already has a key of the type aes256k")
	c.Change(func(s *core.State) { s.Spec.Services[0].Volume.Mapper = core.MapperAuto })
	c.rotate(o, console.ExitUnknown, "keepone switchover one")
}

func TestRotationKeepsTheStrongerKeyType(t *testing.T) {
	c := newTestCluster(t)
	cmd := c.command(Options{})
	cmd.currentType = cephconf.AES256K
	c.expect(cmd.run(t.Context()), console.ExitUnknown, "of the type aes256k")
}

func TestNoNodeSwitchesUnlessAllCan(t *testing.T) {
	for want, spoil := range map[string]func(c *testCluster, to string){
		"may not blocklist":      func(c *testCluster, to string) { c.noBlock[to] = true },
		"may not mark OSDs down": func(c *testCluster, to string) { c.noMarking[to] = true },
		"n3 does not respond":    func(c *testCluster, _ string) { c.silent = "n3" },
		"n3 is down":             func(c *testCluster, _ string) { c.setState("n3", core.NodeFenced) },
		"n3 uses client.own": func(c *testCluster, _ string) {
			_, path := c.nodes["n3"].user.Get()
			c.nodes["n3"].user.Replace("own", path)
		},
		"can't edit the Ceph settings": func(c *testCluster, _ string) {
			c.must(os.WriteFile(c.nodes["n3"].nodeFile, []byte("name = 'n3'\nlinks = ['10.0.0.1']\nceph = { user = 'keepone' }\n"), 0o600))
		},
	} {
		t.Run(want, func(t *testing.T) {
			c := newTestCluster(t)
			r, err := c.command(Options{}).begin(t.Context(), Rotation{})
			c.must(err)
			spoil(c, r.To)
			c.rotate(Options{}, console.ExitRefused, want)
			if c.rotation().Current != "" {
				t.Fatal("the nodes have switched")
			}
			c.rotate(Options{Cancel: true}, console.ExitDone)
			if len(c.users) != 1 || c.users["keepone"] == "" {
				t.Errorf("Ceph has %v", c.users)
			}
		})
	}
}

func TestRefusedClusters(t *testing.T) {
	for want, spoil := range map[string]func(*core.State){
		"no key to rotate": func(s *core.State) { s.Spec.Services[0].Volume.LUN = "naa.1" },
		"set ceph_user":    func(s *core.State) { s.Spec.Services[0].Backup.Place.CephConf = "/etc/ceph/far.conf" },
	} {
		c := newTestCluster(t)
		c.Change(spoil)
		c.rotate(Options{}, console.ExitRefused, want)
		if len(c.users) != 1 || c.rotation().Phase != phaseNone {
			t.Errorf("%s: the rotation has begun", want)
		}
	}
}

func TestOldUserIsNotDeletedWhileItMayBeUsed(t *testing.T) {
	for want, spoil := range map[string]func(*testCluster){
		"n1 does not respond":      func(c *testCluster) { c.silent = "n1" },
		"may still run one":        func(c *testCluster) { c.setState("n3", core.NodeDown) },
		"connected to Ceph from h": func(c *testCluster) { c.clients = []string{"h"} },
		"one is being backed up": func(c *testCluster) {
			c.Change(func(s *core.State) {
				s.Operations = []core.Operation{{Kind: core.OperationBackup, Service: "one", Node: "n1"}}
			})
		},
		"the backups of one use client.keepone": func(c *testCluster) {
			c.Change(func(s *core.State) { s.Spec.Services[0].Backup.Place.CephUser = "keepone" })
		},
	} {
		t.Run(want, func(t *testing.T) {
			c := newTestCluster(t)
			c.rotate(Options{}, console.ExitUnknown)
			c.grant("n3")
			spoil(c)
			c.rotate(Options{AllowDown: true}, console.ExitUnknown, want)
			if c.users["keepone"] == "" {
				t.Error("the old user was deleted")
			}
		})
	}
}

func TestUserOfOtherProgramsIsKept(t *testing.T) {
	c := newTestCluster(t)
	c.users["libvirt"] = c.users["keepone"]
	for _, n := range c.nodes {
		_, path := n.user.Get()
		c.must(writeKeyring(path, "libvirt", c.users["libvirt"]))
		n.user.Replace("libvirt", path)
	}
	_, shared := c.nodes["n1"].user.Get()
	c.grant("n1")
	c.rotate(Options{}, console.ExitUnknown)
	c.grant("n3")
	c.rotate(Options{}, console.ExitDone, "client.libvirt was kept")
	if _, err := c.connect(t.Context(), "libvirt", shared, helper.Request{}); err != nil {
		t.Error(err)
	}
}

func TestNodeThatMissedTwoRotations(t *testing.T) {
	c := newTestCluster(t)
	c.setState("n3", core.NodeFenced)
	for _, holder := range []core.NodeName{"n2", "n1"} {
		c.rotate(Options{AllowDown: true}, console.ExitUnknown)
		c.grant(holder)
		c.rotate(Options{AllowDown: true}, console.ExitDone)
	}
	if state := c.State(); len(sealedKeys.All(&state)) != 1 {
		t.Errorf("keys of deleted users are kept: %v", sealedKeys.All(&state))
	}
	// The grant arrives before the node's loop has run.
	if user := c.grant("n3"); user != c.rotation().To {
		t.Errorf("the volume is mapped as %s", user)
	}
	c.checkAccess()
}

func TestReturningNodeTestsTheKeyFirst(t *testing.T) {
	c := newTestCluster(t)
	c.oldKernel = "n3"
	c.setState("n3", core.NodeFenced)
	c.rotate(Options{AllowDown: true, KeyType: "aes256k"}, console.ExitUnknown)
	c.grant("n2")
	c.setState("n3", core.NodeOnline)
	c.rotate(Options{}, console.ExitUnknown, "n3 can't switch", "Linux 6.1")
	if user := c.grant("n3"); user != "keepone" {
		t.Errorf("the volume is mapped as %s, which the kernel can't use", user)
	}

	snapshot := api.Snapshot{State: c.State(), Facts: api.Facts{Own: map[core.NodeName]api.Own{}}}
	var own api.Own
	c.nodes["n3"].addOwn(&own)
	snapshot.Facts.Own["n3"] = own
	checks := doctorChecks(snapshot)
	if len(checks) != 2 || checks[0].OK || checks[0].Node != "n3" || !strings.Contains(checks[1].Text, "keepone switchover one") {
		t.Errorf("doctor: %+v", checks)
	}
}

func TestNodeReturnsJustBeforeTheOldUserIsRetired(t *testing.T) {
	c := newTestCluster(t)
	c.setState("n3", core.NodeFenced)
	c.rotate(Options{AllowDown: true}, console.ExitUnknown)
	c.grant("n2")
	c.beforeEffect = func() error {
		c.beforeEffect = func() error { return nil }
		c.setState("n3", core.NodeOnline)
		c.grant("n3")
		return nil
	}
	c.rotate(Options{AllowDown: true}, console.ExitUnknown, "the volume of one on n3 is mapped with the old key")
}

func TestSecondOperator(t *testing.T) {
	t.Run("cancels while the nodes test the key", func(t *testing.T) {
		c := newTestCluster(t)
		r, err := c.command(Options{}).begin(t.Context(), Rotation{})
		c.must(err)
		c.users[r.To] = c.users["keepone"]
		c.beforeEffect = func() error {
			c.beforeEffect = func() error { return nil }
			c.rotate(Options{Cancel: true}, console.ExitDone)
			return nil
		}
		_, err = c.command(Options{}).call(t.Context(), methodSwitch, step{To: r.To, Key: c.users[r.To]})
		c.expect(err, console.ExitRefused, "another operator")
		if c.rotation().Current != "" {
			t.Error("the nodes have switched to a deleted user")
		}
	})
	t.Run("begins at the same time", func(t *testing.T) {
		c := newTestCluster(t)
		c.beforeEffect = func() error {
			c.beforeEffect = func() error { return nil }
			c.rotate(Options{}, console.ExitUnknown)
			return nil
		}
		c.rotate(Options{}, console.ExitUnknown, "mapped with the old key")
		if len(c.users) != 2 {
			t.Errorf("Ceph has %v", c.users)
		}
	})
	t.Run("cancels after the switch", func(t *testing.T) {
		c := newTestCluster(t)
		c.rotate(Options{}, console.ExitUnknown)
		c.rotate(Options{Cancel: true}, console.ExitRefused, "already switched")
		c.checkAccess()
	})
}

func TestWithoutAdminKey(t *testing.T) {
	c := newTestCluster(t)
	run := func(o Options) error {
		cmd := c.command(o)
		cmd.admin = nil
		return cmd.run(t.Context())
	}
	c.expect(run(Options{KeyType: "aes"}), console.ExitUnknown, "--key-type aes > new.keyring")
	to := c.rotation().To
	path := filepath.Join(t.TempDir(), "new.keyring")
	c.must(writeKeyring(path, to, c.users["keepone"]))
	c.expect(run(Options{NewKeyring: path}), console.ExitRefused, "Ceph refuses to connect")
	c.users[to] = c.users["keepone"]
	c.expect(run(Options{NewKeyring: path}), console.ExitUnknown, "keepone switchover one")
	c.grant("n2")
	c.expect(run(Options{}), console.ExitUnknown, "ceph auth rm client.keepone")
	delete(c.users, "keepone")
	c.expect(run(Options{}), console.ExitDone)
}

func TestWitnessWithoutKeyGetsNone(t *testing.T) {
	c := newTestCluster(t)
	c.Change(func(s *core.State) { s.Spec.Nodes[2].Witness = true })
	_, path := c.nodes["n3"].user.Get()
	c.must(os.Remove(path))
	c.rotate(Options{}, console.ExitUnknown)
	c.grant("n2")
	c.rotate(Options{}, console.ExitDone)
	if found, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "*.keyring")); len(found) > 0 {
		t.Errorf("the witness has %v", found)
	}
}
