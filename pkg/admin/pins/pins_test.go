package pins

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
)

const device = "fence_redfish 10.0.9.2"

var (
	first  = fenceagent.Certificate{Fingerprint: "f1", PublicKey: "k1"}
	second = fenceagent.Certificate{Fingerprint: "f2", PublicKey: "k2"}
	third  = fenceagent.Certificate{Fingerprint: "f3", PublicKey: "k3"}
)

func newCluster() *requeststest.OneMember {
	redfish := core.FenceDevice{Agent: "fence_redfish", Options: map[string]string{"ip": "10.0.9.2", "ssl_insecure": "1"}}
	return &requeststest.OneMember{Has: core.State{Level: core.Level, Spec: core.Spec{
		Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2", BMC: &core.BMCSpec{Devices: []core.FenceDevice{redfish}}}},
	}}}
}

func startDaemon(cluster requests.Cluster, dataDir string) *keeper {
	server := &requests.Server{Node: "n1", Cluster: cluster, Log: slog.New(slog.DiscardHandler)}
	return newKeeper(server, &fenceagent.Pins{}, dataDir, func(context.Context) {})
}

func synchronize(t *testing.T, keepers ...*keeper) {
	t.Helper()
	for _, k := range keepers {
		if err := k.synchronize(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func refusedBy(k *keeper) []api.ChangedCertificate {
	var own api.Own
	k.addChanged(&own)
	return own.ChangedCertificates
}

func TestFirstCommittedCertificateCountsOnAllNodes(t *testing.T) {
	cluster := newCluster()
	a, b := startDaemon(cluster, t.TempDir()), startDaemon(cluster, t.TempDir())
	a.pins.Observe(device, first)
	b.pins.Observe(device, second)
	synchronize(t, a, b)
	joined := startDaemon(cluster, t.TempDir())
	withoutState := startDaemon(&requeststest.OneMember{}, b.dataDir)
	for name, k := range map[string]*keeper{"the other node": b, "a new node": joined, "a daemon without State": withoutState} {
		if pinned := k.pins.Observe(device, second); pinned != first {
			t.Errorf("%s has the pin %v", name, pinned)
		}
	}
	if got := fmt.Sprint(refusedBy(b)); got != "[{fence_redfish 10.0.9.2 [n2] f1 f2 k2}]" {
		t.Errorf("the node reports %s", got)
	}
	if b.pins.Observe(device, first); refusedBy(b) != nil {
		t.Error("the report stays although the certificate is back")
	}
}

func TestOperatorAcceptsTheCertificateThatWasShown(t *testing.T) {
	cluster := newCluster()
	a, b := startDaemon(cluster, t.TempDir()), startDaemon(cluster, t.TempDir())
	a.pins.Observe(device, first)
	synchronize(t, a, b)
	a.pins.Observe(device, second)
	b.pins.Observe(device, third)
	toAnn, toBob := refusedBy(a)[0], refusedBy(b)[0]
	if _, err := a.accept(t.Context(), requests.Caller{Name: "ann"}, toAnn, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := b.accept(t.Context(), requests.Caller{Name: "bob"}, toBob, nil); err == nil || !strings.Contains(err.Error(), "meanwhile") {
		t.Errorf("a second operator: %v", err)
	}
	rechecks := 0
	b.recheck = func(context.Context) { rechecks++ }
	synchronize(t, a, b, b)
	if pinned, _ := b.pins.Get(device); pinned != second || refusedBy(a) != nil || rechecks != 1 {
		t.Errorf("pin %v, refused %v, %d checks", pinned, refusedBy(a), rechecks)
	}
	if history := fmt.Sprint(cluster.Has.History); !strings.Contains(history, "accepted by ann on n1: SHA-256 f2") {
		t.Errorf("history: %s", history)
	}
}

func TestPinLeavesWithItsDevice(t *testing.T) {
	cluster := newCluster()
	k := startDaemon(cluster, t.TempDir())
	k.pins.Observe(device, first)
	synchronize(t, k)
	cluster.Has.Spec.Nodes = cluster.Has.Spec.Nodes[:1]
	synchronize(t, k)
	if pinned, has := startDaemon(cluster, k.dataDir).pins.Get(device); has {
		t.Errorf("the pin %v stays", pinned)
	}
}
