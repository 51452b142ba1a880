package fence

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// neighbours has the heartbeats of machine n, and the system UUIDs.
type neighbours struct {
	heard    func() boottime.Time
	machines map[core.NodeName]string
}

func (n neighbours) Heard(core.NodeName) boottime.Time { return n.heard() }

func (n neighbours) Machines(context.Context, core.NodeName) map[core.NodeName]string {
	return n.machines
}

// readerWith returns a Reader for one machine, n.
func readerWith(bmc Handle, isHost bool, guid string) *Reader {
	spec := core.NodeSpec{Name: "n", BMC: &core.BMCSpec{GUID: guid}}
	if !isHost {
		spec.Links = []netip.Addr{netip.IPv6Loopback()}
	}
	reader := NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) { return bmc, nil })
	reader.Update([]core.NodeSpec{spec})
	return reader
}

// lastHeardNow returns the heartbeats of a machine that loses its power now.
func lastHeardNow() neighbours {
	last := bubbleNow()
	return neighbours{heard: func() boottime.Time { return last }}
}

// I3: a BMC that reported off for a running machine stays distrusted when the machine falls silent.
func TestSilenceDoesNotClearADoubt(t *testing.T) {
	for _, isHost := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			reader := readerWith(&plainBMC{state: ipmi.Off}, isHost, "")
			for i, nodes := range []func() Nodes{
				func() Nodes { return neighbours{heard: bubbleNow} },
				func() Nodes { return lastHeardNow() },
				func() Nodes { return unheard{} },
			} {
				if err := reader.Ready(t.Context(), "n", nodes()); !errors.Is(err, ErrIdentity) {
					t.Errorf("host %t, check %d: %v", isHost, i, err)
				}
			}
			if seen := reader.SeenOffAt(0, bubbleNow()); len(seen) > 0 {
				t.Errorf("host %t: a distrusted reading is shown: %v", isHost, seen)
			}
		})
	}
}

func TestWhatACheckOfASilentMachineLearns(t *testing.T) {
	for name, c := range map[string]struct {
		isHost, dying          bool
		state                  ipmi.State
		known, seenOn, seenOff bool
	}{
		"a node that is on":  {state: ipmi.On, seenOn: true},
		"a node that is off": {state: ipmi.Off, seenOff: true},
		"a dying node":       {dying: true, state: ipmi.Off},
		"a host that is on":  {isHost: true, state: ipmi.On, known: true, seenOn: true},
		"a host that is off": {isHost: true, state: ipmi.Off, known: true, seenOff: true},
		"a dying host":       {isHost: true, dying: true, state: ipmi.Off, known: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			reader := readerWith(&plainBMC{guid: rightGUID, state: c.state}, c.isHost, "")
			var nodes Nodes = unheard{}
			if c.dying {
				nodes = lastHeardNow()
			}
			if err := reader.Ready(t.Context(), "n", nodes); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			known, on, off := reader.Identities(), reader.SeenOn(), reader.SeenOffAt(0, bubbleNow())
			if (len(known) > 0) != c.known || (len(on) > 0) != c.seenOn || (len(off) > 0) != c.seenOff {
				t.Errorf("%s: identities %v, seen on %v, seen off %v", name, known, on, off)
			}
		})
	}
}

func TestCancelledCheckRaisesNoDoubt(t *testing.T) {
	for _, lasts := range []time.Duration{transit / 2, transit + 50*time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			if heardAfter(within(t, lasts), neighbours{heard: bubbleNow}, "n") {
				t.Errorf("heartbeats that may have been on their way count after %s", lasts)
			}
		})
	}
}

// during is a BMC whose check lets something else happen before it returns.
type during struct {
	*plainBMC
	meanwhile func()
}

func (d *during) Check(ctx context.Context) (ipmi.Report, error) {
	defer d.meanwhile()
	return d.plainBMC.Check(ctx)
}

// I3: the reading of on refutes a proof, so a slower check must not overwrite it.
func TestCheckKeepsANewerReadingOfOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := &during{plainBMC: &plainBMC{state: ipmi.Off}}
		reader := readerWith(bmc, false, "")
		bmc.meanwhile = func() {
			bmc.state = ipmi.On
			_, _ = reader.Power(t.Context(), "n")
		}
		if err := reader.Ready(t.Context(), "n", unheard{}); err != nil || reader.SeenOn()["n"] != bubbleNow() {
			t.Errorf("seen on %v, error %v", reader.SeenOn(), err)
		}
	})
}

func TestCheckOfAReplacedBMCIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, corrected := &during{plainBMC: &plainBMC{guid: wrongGUID, state: ipmi.On}}, &plainBMC{}
		handles := map[string]Handle{"old": old, "corrected": corrected}
		reader := NewReader(func(_ core.NodeName, spec core.BMCSpec) (Handle, error) { return handles[spec.Address], nil })
		use := func(address string) {
			reader.Update([]core.NodeSpec{{Name: "n", BMC: &core.BMCSpec{Address: address}}})
		}
		use("old")
		old.meanwhile = func() { use("corrected") }
		if err := reader.Ready(t.Context(), "n", neighbours{heard: bubbleNow}); err != nil {
			t.Fatal(err)
		}
		use("corrected")
		synctest.Wait()
		if known := reader.Identities(); len(known) > 0 || !old.closed || corrected.closed {
			t.Errorf("identities %v, the old handle is closed: %t, the new one: %t", known, old.closed, corrected.closed)
		}
	})
}

func TestReadingOfOnCountsOnlyForASilentMachine(t *testing.T) {
	for name, c := range map[string]struct {
		nodes Nodes
		err   error
		want  bool
	}{
		"silent":           {unheard{}, nil, true},
		"heard":            {neighbours{heard: bubbleNow}, nil, false},
		"a failed reading": {unheard{}, ipmi.ErrPassword, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			reader := readerWith(&plainBMC{state: ipmi.On, readErr: c.err}, false, "")
			reader.Know(c.nodes)
			if err := reader.PowerOn(t.Context(), "n"); !errors.Is(err, c.err) || (len(reader.SeenOn()) > 0) != c.want {
				t.Errorf("%s: seen on %v, error %v", name, reader.SeenOn(), err)
			}
		})
	}
}

// I3: the BMC of a node must not be used for a host, whichever call comes first.
func TestHostWithTheBMCOfANodeGetsNoCall(t *testing.T) {
	for name, call := range map[string]func(context.Context, BMC) error{
		"order": func(ctx context.Context, bmc BMC) error { return bmc.Off(ctx) },
		"reading": func(ctx context.Context, bmc BMC) error {
			_, err := bmc.Power(ctx)
			return err
		},
		"identity": func(ctx context.Context, bmc BMC) error {
			_, err := bmc.Identity(ctx)
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			ofNode := &plainBMC{guid: rightGUID, state: ipmi.On}
			reader := readerWith(ofNode, true, "")
			reader.Know(neighbours{heard: func() boottime.Time { return 0 }, machines: map[core.NodeName]string{"a": rightGUID}})
			bmc, _, _ := reader.BMC("n")
			if err := call(t.Context(), bmc); !errors.Is(err, ErrIdentity) || ofNode.orders > 0 {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestCheckComparesTheConfiguredGUID(t *testing.T) {
	for name, c := range map[string]struct {
		configured, reported string
		want                 error
	}{
		"the same":         {rightGUID, rightGUID, nil},
		"another one":      {rightGUID, wrongGUID, ErrIdentity},
		"none is reported": {rightGUID, "", ipmi.ErrGUID},
		"none at all":      {"", "", nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			reader := readerWith(&plainBMC{guid: c.reported, state: ipmi.On}, false, c.configured)
			if err := reader.Ready(t.Context(), "n", unheard{}); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

// I3: without a GUID in the cluster document, a host keeps the one of its first check.
func TestHostKeepsTheGUIDThatWasLearned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := readerWith(&plainBMC{guid: rightGUID, state: ipmi.On}, true, "")
		if err := reader.Ready(t.Context(), "n", unheard{}); err != nil {
			t.Fatal(err)
		}
		if _, guid, _ := reader.BMC("n"); guid != rightGUID {
			t.Errorf("the BMC has to report %q", guid)
		}
	})
}

func TestWatchDoesNotReportACancelledCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		reader := readerWith(&during{plainBMC: &plainBMC{readErr: context.Canceled}, meanwhile: cancel}, false, "")
		reader.Watch(ctx, "self", time.Minute, unheard{}, func(_ core.NodeName, err error) { t.Errorf("it reports %v", err) })
	})
}
