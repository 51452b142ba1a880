package guard

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func allConsent(to core.NodeName, c Consent) []Consent {
	c.Node, c.Given = to, true
	return []Consent{c}
}

// alteredBy3 has all peers consent, but changes the response of n3.
func alteredBy3(alter func(*Consent)) func(*fakeMachine) {
	return func(m *fakeMachine) {
		m.peers = func(to core.NodeName, c Consent) []Consent {
			given := allConsent(to, c)
			if to == "n3" {
				alter(&given[0])
			}
			return given
		}
	}
}

func TestConsentPermitsNoStart(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		m.change(func() { m.peers = allConsent })
		m.after(2*core.MaxPause, "running")
		m.stop()
		if _, isLeased := m.guard.Lease(grantOne); isLeased {
			m.t.Error("the grant has a lease for a start")
		}
	})
}

func TestConsentEndsWithinALease(t *testing.T) {
	for name, change := range map[string]func(*fakeMachine){
		"this node leads":             func(m *fakeMachine) { m.mayLead = true },
		"the watchdog has changed":    func(m *fakeMachine) { m.watchdog.timeout = time.Minute },
		"n2 responds instead of n3":   alteredBy3(func(c *Consent) { c.Node = "n2" }),
		"a consent is replayed":       alteredBy3(func(c *Consent) { c.Sent = testTime.Add(time.Minute) }),
		"it is for another boot":      alteredBy3(func(c *Consent) { c.BootID = "earlier" }),
		"it is for another grant":     alteredBy3(func(c *Consent) { c.Grant.Epoch++ }),
		"it is for different members": alteredBy3(func(c *Consent) { c.Members[0]++ }),
	} {
		t.Run(name, func(t *testing.T) {
			onFakeMachine(t, func(m *fakeMachine) {
				m.change(func() { m.peers = allConsent })
				m.after(time.Minute, "running")
				m.change(func() { change(m) })
				m.after(defaultLease, "frozen")
			})
		})
	}
}

func TestConsentEndsNoPause(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		m.after(defaultLease, "frozen")
		m.change(func() { m.peers = allConsent })
		m.after(time.Minute, "frozen")
	})
}

// A guard that was suspended may read consents before it has noticed the expiry.
func TestOnlyALiveLeaseOfThisGuardIsExtended(t *testing.T) {
	l := NewLeases(defaultLease)
	l.NoteHeartbeat(1, testTime)
	if _, err := l.Acknowledge(renews(Heartbeat{Seq: 1, Sent: testTime})[0], testTime); err != nil {
		t.Fatal(err)
	}
	if !l.isExtensible(grantOne, testTime.Add(defaultLease-1)) || l.isExtensible(grantOne, testTime.Add(defaultLease)) {
		t.Error("a lease must be extensible exactly until it expires")
	}
	if err := l.Decode(string(l.Encode())); err != nil || l.isExtensible(grantOne, testTime) {
		t.Errorf("the lease of an earlier guard is extensible, or %v", err)
	}
}

func TestGuardRefusesConsent(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		m.stop()
		for name, c := range map[string]struct {
			request Consent
			want    bool
		}{
			"a later grant":    {Consent{Members: threeMembers.Digest, Grant: GrantID{"one", 2}}, true},
			"another service":  {Consent{Members: threeMembers.Digest, Grant: GrantID{"two", 0}}, true},
			"an earlier grant": {Consent{Members: threeMembers.Digest, Grant: GrantID{"one", 0}}, false},
			"other members":    {Consent{Grant: GrantID{"one", 2}}, false},
		} {
			if got := m.guard.mayConsent(c.request); got != c.want {
				m.t.Errorf("%s: consents: %t", name, got)
			}
		}
	})
}

func TestLeaderWithholdsConsent(t *testing.T) {
	p := udpPeers{runDir: t.TempDir()}
	if _, err := WithholdConsent(p.runDir); err == nil || !p.MayLead() {
		t.Error("a missing file is not an error for both")
	}
	if _, err := release.BootID(p.runDir); err != nil {
		t.Fatal(err)
	}
	allow, err := WithholdConsent(p.runDir)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the test itself must not remove the lock
		if !p.MayLead() {
			t.Error("the guard does not see the lock")
		}
	}
	allow()
	if p.MayLead() {
		t.Error("the lock has stayed")
	}
}

func TestMembersFile(t *testing.T) {
	p := udpPeers{runDir: t.TempDir()}
	read := func(level int, incarnation string) (Members, error) {
		nodes := map[core.NodeName]core.Node{"n1": {Incarnation: "a"}, "n2": {Incarnation: incarnation}}
		if err := WriteMembers(p.runDir, core.State{Cluster: "c", Level: level, Nodes: nodes}); err != nil {
			t.Fatal(err)
		}
		return p.Members()
	}
	first, err := read(core.OldestLevel, "b")
	if err != nil || !slices.Equal(first.Names, []core.NodeName{"n1", "n2"}) {
		t.Errorf("%v, %v", first.Names, err)
	}
	if rejoined, err := read(core.OldestLevel, "c"); err != nil || rejoined.Digest == first.Digest {
		t.Errorf("another machine with the same name does not change the digest, or %v", err)
	}
	if _, err := read(core.OldestLevel-1, "c"); err == nil {
		t.Error("there is a list although an older version may lead")
	}
	for _, rest := range []string{"end\n", "member n1 a\nmember n2 b\n", "member n1 a\nvoter n2 b\nend\n"} {
		if _, err := ParseMembers([]byte("keepone-members 1\ncluster c\n" + rest)); err == nil {
			t.Errorf("%q is accepted", rest)
		}
	}
}

func TestConsentDatagram(t *testing.T) {
	key := &Key{1}
	for _, given := range []bool{false, true} {
		want := Consent{Node: "n1", Given: given, BootID: "boot", Sent: testTime, Members: threeMembers.Digest, Grant: grantOne}
		datagram, err := appendConsent(nil, want, key)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodeConsent(datagram, key); err != nil || got != want {
			t.Errorf("%+v, %v", got, err)
		}
		for i := range datagram {
			damaged := slices.Clone(datagram)
			damaged[i] ^= typeConsent ^ typeConsentRequest
			if _, err := decodeConsent(damaged, key); err == nil {
				t.Errorf("a change of byte %d is accepted", i)
			}
		}
	}
}
