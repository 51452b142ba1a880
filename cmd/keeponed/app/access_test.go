package app

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/membership"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// daemons is a cluster of whole daemons on loopback addresses, without guards.
type daemons struct {
	t     *testing.T
	files map[core.NodeName]config.NodeFile
	apps  map[core.NodeName]*App
}

// newDaemons creates a cluster of n1 at a level. Its document names n1 to n3.
func newDaemons(t *testing.T, level int) *daemons {
	d := &daemons{t: t, files: map[core.NodeName]config.NodeFile{}, apps: map[core.NodeName]*App{}}
	first := initiated(t)
	founding := filepath.Join(first.DataDir, config.FirstDocumentFile)
	document, err := os.ReadFile(founding)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(founding); err != nil {
		t.Fatal(err)
	}
	spec := core.Spec{Cluster: "test", Timing: core.Timing{
		Heartbeat: 250 * time.Millisecond, Suspect: time.Second, Down: 3 * time.Second, Lease: 3 * time.Second, RaftElection: 400 * time.Millisecond,
	}}
	for i, name := range []core.NodeName{"n1", "n2", "n3"} {
		file, address := first, first.Links[0].As4()
		address[1] += byte(i) // 127.100.0.0 and above: see initiated
		dir := filepath.Join(filepath.Dir(first.DataDir), string(name))
		file.Name, file.Links = name, []netip.Addr{netip.AddrFrom4(address)}
		if i > 0 {
			file.DataDir, file.RunDir = filepath.Join(dir, "data"), filepath.Join(dir, "run")
		}
		d.files[name] = file
		spec.Nodes = append(spec.Nodes, core.NodeSpec{Name: name, Links: file.Links})
	}
	a := d.start("n1")
	keys := a.id.Public()
	if level >= core.Level {
		keys = core.PublicKeys(keys, a.id.Key())
	}
	err = a.replica.Bootstrap(t.Context(), core.Init{Cluster: "test", Spec: spec, Level: level, Document: core.Document{Text: string(document), Digest: "x"}},
		core.Join{Node: "n1", Incarnation: a.id.Incarnation, PublicKey: keys, Level: level})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *daemons) start(name core.NodeName) *App {
	d.t.Helper()
	a := started(d.t, d.files[name])
	d.apps[name] = a
	d.t.Cleanup(a.Stop)
	return a
}

// join lets a node join through n1, and starts its daemon.
func (d *daemons) join(name core.NodeName) *App {
	d.t.Helper()
	ask, err := json.Marshal(api.Token{Node: name})
	if err != nil {
		d.t.Fatal(err)
	}
	made, err := d.apps["n1"].requests.Serve(d.t.Context(), requests.Caller{Access: rpc.AccessChange}, api.MethodToken, ask, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	token, err := pki.ParseToken(made.(api.TokenMade).Token)
	if err != nil {
		d.t.Fatal(err)
	}
	file := d.files[name]
	n, err := pki.NewNewcomer(file.DataDir, name, token)
	if err != nil {
		d.t.Fatal(err)
	}
	n.Request.Links = file.Links
	answer, err := rpc.Join(d.t.Context(), n, []netip.AddrPort{netip.AddrPortFrom(d.files["n1"].Links[0], file.Ports.API)}, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	if _, err := n.Finish(file.DataDir, answer); err != nil {
		d.t.Fatal(err)
	}
	a := d.start(name)
	d.await(name+" knows itself", func() bool { return a.replica.State().Nodes[name].Incarnation == a.id.Incarnation && closed(a.current) })
	return a
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (d *daemons) await(what core.NodeName, ok func() bool) {
	d.t.Helper()
	for until := time.Now().Add(20 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(until) {
			d.t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// hears returns why a member does not answer a peer with this identity.
func (d *daemons) hears(by *pki.Identity, member core.NodeName) error {
	dialer := rpc.NewDialer(by, func(name core.NodeName) []netip.AddrPort {
		return []netip.AddrPort{netip.AddrPortFrom(d.files[name].Links[0], d.files[name].Ports.API)}
	}, nil, nil)
	log := d.apps["n1"].log
	mux := rpc.NewMux(by, nil, log)
	node := rpc.NewNode(by.Name, mux, dialer, log)
	defer func() { _ = errors.Join(node.Close(), mux.Close()) }()
	ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Second)
	defer cancel()
	return node.Call(ctx, member, pacemaker.MethodLeader, struct{}{}, nil)
}

// selfMade returns an identity that a member, or a removed one, makes for a name. It may vouch for
// it, too.
func selfMade(t *testing.T, by *pki.Identity, name core.NodeName, roster *pki.Roster) *pki.Identity {
	t.Helper()
	dir := t.TempDir()
	n, err := pki.NewNewcomer(dir, name, by.NewToken())
	if err != nil {
		t.Fatal(err)
	}
	answer, err := by.Admit(t.Context(), n.Request, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) {
		return pki.Welcome{Roster: roster}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	id, err := n.Finish(dir, answer)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestVoidCertificates: members refuse a node's earlier incarnation and a removed node, whatever
// certificate it has. A member that was away can still follow the others, although it does not know
// the node that joined again, nor its key.
func TestVoidCertificates(t *testing.T) {
	d := newDaemons(t, core.Level)
	n2, n3 := d.join("n2"), d.join("n3")
	for _, member := range []core.NodeName{"n2", "n3"} {
		if err := d.hears(d.apps["n1"].id, member); err != nil {
			t.Errorf("%s does not answer a member: %v", member, err)
		}
	}
	n3.Stop() // it is away
	n2.Stop()
	before := n2.id
	if err := errors.Join(os.RemoveAll(d.files["n2"].DataDir), os.RemoveAll(d.files["n2"].RunDir)); err != nil {
		t.Fatal(err)
	}
	n2 = d.join("n2")
	n3 = d.start("n3")
	d.await("n3 knows the new n2", func() bool { return n3.replica.State().Nodes["n2"].Incarnation == n2.id.Incarnation })
	future := &pki.Roster{Seen: 1 << 60}
	for name, id := range map[string]*pki.Identity{
		"an earlier incarnation":                 before,
		"a certificate that it made for n1":      selfMade(t, before, "n1", future),
		"a certificate that it made for itself":  selfMade(t, before, "n2", future),
		"a certificate that it made for a new n": selfMade(t, before, "n9", future),
	} {
		for _, member := range []core.NodeName{"n1", "n3"} {
			if err := d.hears(id, member); err == nil {
				t.Errorf("%s: %s answers", name, member)
			}
		}
	}
	if err := d.hears(n2.id, "n3"); err != nil {
		t.Errorf("n3 does not answer the new n2: %v", err)
	}
}

// TestFinalizeLearnsKeys: members that joined an older cluster are known by their keys once its
// upgrade is finalised.
func TestFinalizeLearnsKeys(t *testing.T) {
	d := newDaemons(t, core.Level-1)
	n2 := d.join("n2")
	forged := selfMade(t, n2.id, "n2", nil)
	if err := d.hears(forged, "n1"); err != nil {
		t.Errorf("names are not enough for an older cluster: %v", err)
	}
	d.await("a finalised upgrade", func() bool {
		_, err := n2.opFinalize(t.Context(), rpc.Caller{}, nil, nil)
		if err != nil && !strings.Contains(err.Error(), "not every node is known to run the new version") {
			t.Fatal(err)
		}
		return err == nil
	})
	for name, a := range d.apps {
		d.await("keys of all on "+name, func() bool { return membership.Roster(a.replica.State()).Whole() })
		d.await("the file of "+name, func() bool { kept, err := pki.LoadRoster(a.file.DataDir); return err == nil && kept.Whole() })
	}
	if err := d.hears(forged, "n1"); err == nil {
		t.Error("a name is still enough")
	}
	if err := d.hears(n2.id, "n1"); err != nil {
		t.Errorf("a member is refused: %v", err)
	}
}
