package doctor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// keyedNode is a node with a keyring, and with a kernel that supports only keys of the type aes unless it is new.
type keyedNode struct {
	fakeHost
	storage *Storage
	ceph    *fakeCeph
	keyring string

	modules, fuse   error
	isNewKernel     bool
	modprobeHangs   bool
	loads, keyTests int
	checkedWith     []string // the mapper in each check of Ceph
}

func (n *keyedNode) MapsVolumes(ctx context.Context) error {
	n.loads++
	if n.modprobeHangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return n.modules
}

func (n *keyedNode) HasLibraryDevices() error { return n.fuse }

// recordingConnection records the mapper of each check.
type recordingConnection struct {
	Connection
	node *keyedNode
}

func (c recordingConnection) Do(ctx context.Context, r helper.Request) (helper.Response, error) {
	if err := ctx.Err(); err != nil {
		return helper.Response{}, err
	}
	if r.Check != nil {
		c.node.checkedWith = append(c.node.checkedWith, r.Check.Volume.Mapper)
	}
	return c.Connection.Do(ctx, r)
}

func newKeyedNode(t *testing.T, key cephconf.KeyType) *keyedNode {
	t.Helper()
	n := &keyedNode{keyring: filepath.Join(t.TempDir(), "keyring"), ceph: &fakeCeph{image: storage.Image{Size: 1, By: "10.0.0.1:0/7"}}}
	n.storage = NewStorage(NewCeph(func() Connection { return recordingConnection{n.ceph.connect(), n} }), ourLinks, n)
	n.storage.FollowKey(func() (name, keyring string) { return "ha", n.keyring })
	n.storage.kernel.checkType = func(t cephconf.KeyType) error {
		n.keyTests++
		if n.isNewKernel {
			return nil
		}
		return &cephconf.UnsupportedError{Type: t, Kernel: "6.1.0"}
	}
	n.setKey(t, key)
	return n
}

func (n *keyedNode) setKey(t *testing.T, key cephconf.KeyType) {
	t.Helper()
	if err := os.WriteFile(n.keyring, []byte("[client.ha]\n\tkey = "+cephconf.SampleKey(key)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func stateWithMapper(mapper string) core.State {
	return core.State{Spec: core.Spec{
		Nodes:    []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "w", Witness: true}},
		Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Mapper: mapper}}},
	}}
}

// round makes one periodic check, which may use earlier results.
func (n *keyedNode) round(ctx context.Context, mapper string) core.Ready {
	state := stateWithMapper(mapper)
	return n.storage.check(ctx, state, state.Spec.Services[0])
}

func TestMapperOfNode(t *testing.T) {
	noModule := errors.New("no module rbd")
	for name, c := range map[string]struct {
		mapper    string
		key       cephconf.KeyType
		newKernel bool
		modules   error
		uses      string
		reason    string // why the node is no candidate
	}{
		"krbd, old key":             {"krbd", cephconf.AES, false, nil, "krbd", ""},
		"krbd, new key":             {"krbd", cephconf.AES256K, false, nil, "krbd", `Linux 6.1.0 can't use a Ceph key of type aes256k: set mapper = "auto"`},
		"krbd, new key, new kernel": {"krbd", cephconf.AES256K, true, nil, "krbd", ""},
		"krbd, no module":           {"krbd", cephconf.AES, false, noModule, "krbd", `no module rbd; with mapper = "auto"`},
		"auto, old key":             {"auto", cephconf.AES, false, nil, "krbd", ""},
		"auto, new key":             {"auto", cephconf.AES256K, false, nil, "librbd", ""},
		"auto, new key, new kernel": {"auto", cephconf.AES256K, true, nil, "krbd", ""},
		"auto, no module":           {"auto", cephconf.AES, true, noModule, "librbd", ""},
		"librbd, new key":           {"librbd", cephconf.AES256K, false, noModule, "librbd", ""},
	} {
		n := newKeyedNode(t, c.key)
		n.isNewKernel, n.modules = c.newKernel, c.modules
		ready := n.round(t.Context(), c.mapper)
		if ready.OK != (c.reason == "") || !strings.Contains(ready.Reason, c.reason) || !ready.CanCutOff {
			t.Errorf("%s: %+v", name, ready)
		}
		started := n.storage.Mapper(t.Context(), core.VolumeSpec{Mapper: c.mapper})
		if started.Name != c.uses || strings.Join(n.checkedWith, " ") != c.uses {
			t.Errorf("%s: a start uses %+v, and Ceph was checked for %v", name, started, n.checkedWith)
		}
	}
}

// TestChangedKeyring: the next round notices a key that the kernel or the library can't use.
func TestChangedKeyring(t *testing.T) {
	n := newKeyedNode(t, cephconf.AES)
	if ready := n.round(t.Context(), "krbd"); !ready.OK {
		t.Fatalf("with the old key: %+v", ready)
	}
	n.setKey(t, cephconf.AES256K)
	if mapper := n.storage.Mapper(t.Context(), core.VolumeSpec{Mapper: "auto"}); mapper.Name != "librbd" {
		t.Errorf("a start before the next round uses %+v", mapper)
	}
	n.ceph.caps = helper.Response{Failure: &fault.Failure{Code: fault.CodeCephConfig, Message: "the library is too old"}}
	ready := n.round(t.Context(), "krbd")
	if ready.MayCutOff() || !strings.Contains(ready.Reason, "the library is too old") || !strings.Contains(ready.Reason, "Linux 6.1.0 can't use") {
		t.Errorf("with the new key: %+v", ready)
	}
	n.setKey(t, cephconf.AES)
	n.ceph.caps = helper.Response{}
	if ready := n.round(t.Context(), "krbd"); !ready.OK {
		t.Errorf("with the old key again: %+v", ready)
	}
}

// TestKernelIsCheckedAgain: a refusal is not repeated in each round, and does not last forever.
func TestKernelIsCheckedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newKeyedNode(t, cephconf.AES256K)
		n.round(t.Context(), "krbd")
		n.isNewKernel = true // an operator has loaded a newer module
		if ready := n.round(t.Context(), "krbd"); ready.OK || n.keyTests != 1 {
			t.Errorf("%d tests of the key: %+v", n.keyTests, ready)
		}
		time.Sleep(checkEvery + time.Second)
		if ready := n.round(t.Context(), "krbd"); !ready.OK {
			t.Errorf("later: %+v", ready)
		}
	})
}

// TestFallbackIsChecked: Ceph's settings are checked again for the client that the node would use (I8).
func TestFallbackIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newKeyedNode(t, cephconf.AES)
		n.modules = errors.New("no module rbd")
		n.ceph.image.Snapshots = ceph.MappableSnapshots + 1
		n.round(t.Context(), "auto")
		if ready := n.round(t.Context(), "auto"); !ready.OK || n.loads != 1 {
			t.Errorf("librbd, %d tries to load the modules: %+v", n.loads, ready)
		}
		n.modules = nil
		time.Sleep(waitingEvery + time.Second)
		ready := n.round(t.Context(), "auto")
		if ready.OK || strings.Join(n.checkedWith, " ") != "librbd krbd" {
			t.Errorf("krbd with too many snapshots, checked for %v: %+v", n.checkedWith, ready)
		}
	})
}

// TestSlowModprobe: the node can still cut off a holder, and the timeout is not taken for the kernel's response.
func TestSlowModprobe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newKeyedNode(t, cephconf.AES)
		n.modprobeHangs = true
		if ready := n.round(t.Context(), "krbd"); ready.OK || !ready.CanCutOff {
			t.Errorf("%+v", ready)
		}
		n.modprobeHangs = false
		if mapper := n.storage.Mapper(t.Context(), core.VolumeSpec{Mapper: "auto"}); mapper.Name != "krbd" {
			t.Errorf("afterwards: %+v", mapper)
		}
	})
}

func TestNeitherMapperWorks(t *testing.T) {
	n := newKeyedNode(t, cephconf.AES)
	n.fuse = errors.New("no /dev/fuse")
	if ready := n.round(t.Context(), "auto"); !ready.OK {
		t.Errorf("krbd needs no FUSE: %+v", ready)
	}
	n.setKey(t, cephconf.AES256K)
	if ready := n.round(t.Context(), "auto"); ready.OK || !strings.Contains(ready.Reason, "no /dev/fuse") {
		t.Errorf("with the new key: %+v", ready)
	}
}

func TestDoctorShowsMappers(t *testing.T) {
	state := stateWithMapper("auto")
	old, recent := newKeyedNode(t, cephconf.AES256K), newKeyedNode(t, cephconf.AES256K)
	recent.isNewKernel = true
	e := examination{state: state, found: map[core.NodeName]Findings{
		"n1": {Mappers: old.storage.chosenMappers(t.Context(), state)},
		"n2": {Mappers: recent.storage.chosenMappers(t.Context(), state)},
		"w":  {Mappers: old.storage.chosenMappers(t.Context(), state)},
	}}
	e.mappers()
	var lines []string
	for _, check := range e.checks {
		if !check.OK {
			t.Errorf("%+v", check)
		}
		lines = append(lines, string(check.Node)+": "+check.Text)
	}
	const want = "n1: librbd, because Linux 6.1.0 can't use a Ceph key of type aes256k\n" +
		"n2: krbd, because the kernel has the module rbd and can use the Ceph key"
	if got := strings.Join(lines, "\n"); got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestReadBalancerRulesOutTheKernel(t *testing.T) {
	n := newKeyedNode(t, cephconf.AES)
	n.ceph.caps.Checked = &storage.Checked{BalancesReads: true}
	if ready := n.round(t.Context(), "krbd"); ready.OK || !strings.Contains(ready.Reason, "pg-upmap-primary") {
		t.Errorf("krbd: %+v", ready)
	}
	ready := n.round(t.Context(), "auto")
	if mapper := n.storage.Mapper(t.Context(), core.VolumeSpec{Mapper: "auto"}); !ready.OK || mapper.Name != "librbd" {
		t.Errorf("auto: %+v with %+v", ready, mapper)
	}
	n.ceph.caps.Checked = &storage.Checked{}
	if ready := n.storage.CheckNow(t.Context(), stateWithMapper("krbd"))["one"]; !ready.OK {
		t.Errorf("without the entries: %+v", ready)
	}
}
