package fence

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

func TestOpenSortsDevicesIntoLevels(t *testing.T) {
	devices := []core.FenceDevice{{Agent: "fence_apc_snmp", Level: 1}, {Agent: "fence_apc_snmp", Level: 1}, {Agent: "fence_redfish", Level: 2}}
	bmc := core.BMCSpec{Address: "127.0.0.1", User: "keepone", CipherSuite: 17}
	both := bmc
	both.Devices = devices
	for name, c := range map[string]struct {
		spec       core.BMCSpec
		sizes      []int // of the levels; nil: the handle is the BMC itself
		identified int   // the only level that reports an identity
	}{
		"BMC":             {spec: bmc},
		"devices":         {core.BMCSpec{Devices: devices}, []int{2, 1}, 1},
		"BMC and devices": {both, []int{1, 2, 1}, 0},
	} {
		handle, err := Open(c.spec, func(sealed string) (string, error) { return sealed, nil })
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var sizes []int
		if levels, isChain := handle.(*chain); isChain {
			for i, s := range levels.levels {
				sizes = append(sizes, len(s.devices))
				if (s.identity != nil) != (i == c.identified) {
					t.Errorf("%s: level %d reports an identity: %t", name, i, s.identity != nil)
				}
			}
		}
		if err := handle.Close(); err != nil || !slices.Equal(sizes, c.sizes) {
			t.Errorf("%s: levels of %v devices, %v", name, sizes, err)
		}
	}
	if _, err := Open(core.BMCSpec{Address: "127.0.0.1", CipherSuite: 99, Devices: devices}, nil); err == nil {
		t.Error("a BMC with an unknown cipher suite is opened")
	}
}

func TestPowerOnOfLevels(t *testing.T) {
	for name, c := range map[string]struct{ bmcDead, outletsDead, fails bool }{
		"all work": {}, "the BMC is dead": {bmcDead: true}, "no level works": {true, true, true},
	} {
		devices, bmc, left, right := server(rightGUID)
		bmc.off, left.off, right.off, left.feeds = true, true, true, nil
		bmc.dead, left.dead, right.dead = c.bmcDead, c.outletsDead, c.outletsDead
		if err := devices.On(t.Context()); (err != nil) != c.fails || bmc.off != c.bmcDead || left.off != c.outletsDead {
			t.Errorf("%s: %v, BMC %+v, outlet %+v", name, err, bmc, left)
		}
	}
}

func TestLevelsTakeOneCallAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		devices, bmc, _, _ := server(rightGUID)
		release, _ := devices.take(t.Context())
		defer release()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, power := devices.Power(ctx)
		_, identity := devices.Identity(ctx)
		_, check := devices.Check(ctx)
		for i, err := range []error{power, identity, check, devices.Off(ctx), devices.On(ctx)} {
			if !errors.Is(err, context.Canceled) || bmc.orders > 0 {
				t.Errorf("call %d: %v", i, err)
			}
		}
	})
}

func TestIdentityOfLevels(t *testing.T) {
	devices, _, _, _ := server(wrongGUID)
	devices.guid, devices.pinned = "", false
	if guid, err := devices.Identity(t.Context()); guid != wrongGUID || err != nil || devices.guid != wrongGUID {
		t.Errorf("without a GUID in the cluster document: %q, %v, remembered %q", guid, err, devices.guid)
	}
	devices.levels[0].identity = func(context.Context) (string, error) { return "", ipmi.ErrGUID }
	if guid, err := devices.Identity(t.Context()); guid != "" || err != nil {
		t.Errorf("a BMC without a GUID: %q, %v", guid, err)
	}
	devices.levels[0].identity = nil
	if _, err := devices.Identity(t.Context()); !errors.Is(err, ipmi.ErrGUID) {
		t.Errorf("only outlets: %v", err)
	}
}

func TestLoadSettings(t *testing.T) {
	text, err := SettingsOf(core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "a"}, {Name: "b"}}}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		text  []byte // nil: there is no file
		mode  os.FileMode
		loads bool
	}{
		"written by keeponed": {text, 0o600, true},
		"readable by others":  {text, 0o640, false},
		"damaged":             {text[:10], 0o600, false},
		"missing":             {},
	} {
		dir := t.TempDir()
		if path := filepath.Join(dir, SettingsFile); c.text != nil {
			if err := errors.Join(os.WriteFile(path, c.text, c.mode), os.Chmod(path, c.mode)); err != nil {
				t.Fatal(err)
			}
		}
		settings, err := LoadSettings(dir)
		if (err == nil) != c.loads || errors.Is(err, os.ErrNotExist) != (c.text == nil) {
			t.Errorf("%s: %v", name, err)
		}
		if c.loads && (settings.Node("a").Name != "a" || settings.Node("b").Name != "b" || settings.Node("c") != nil) {
			t.Errorf("%s: %+v", name, settings)
		}
	}
}

func TestBMCThatCouldNotBeOpenedIsOpenedAgain(t *testing.T) {
	devices, _, _, _ := server(rightGUID)
	failure := errors.New("the password can't be unsealed yet")
	reader := NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) {
		if failure != nil {
			return nil, failure
		}
		return devices, nil
	})
	defer reader.Close()
	for _, failure = range []error{failure, nil} {
		reader.Update([]core.NodeSpec{{Name: "n", BMC: &core.BMCSpec{}}})
		if _, _, err := reader.BMC("n"); !errors.Is(err, failure) {
			t.Errorf("%v, want %v", err, failure)
		}
	}
}

// A node that has booted again must not be powered off by the attempt that is under way.
func TestOrderEndsWithItsPermissionToPowerOff(t *testing.T) {
	for _, c := range []struct{ ordered, now, stands bool }{{true, true, true}, {true, false, false}, {false, false, true}, {false, true, true}} {
		order := core.Fence{ID: 1, State: core.FenceRequested, MayPowerOff: c.ordered}
		now := order
		now.MayPowerOff = c.now
		if got := Stands(core.State{Fences: []core.Fence{now}}, order); got != c.stands {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
