package core

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestCommandsAboutUnknownNames(t *testing.T) {
	s := testState(t)
	for _, c := range []Command{
		AssignFence{Fence: 99},
		ConfirmLeaseEnd{Fence: 99},
		EndAttempt{Fence: 99},
		CloseFence{Fence: 99},
		StartPowerOff{Fence: 99},
		PowerOn{Fence: 99},
		AddProof{Fence: 99},
		AddProof{Node: "x", Proof: bmcOff},
		SetWatchdog{Node: "x"},
		CommitClient{Service: "x"},
		Started{Service: "x"},
		Promoted{Service: "x"},
		RunFailed{Service: "x"},
		Release{Service: "x"},
		Vacated{Service: "x"},
		Contained{Service: "x"},
		EndLostGrant{Service: "x"},
		BlockService{Service: "x"},
		NoteRollback{Service: "x"},
		Compared{Service: "x"},
		AddOutage{Service: "x"},
		AddRequest{RequestKind: RequestStart},
		AddRequest{RequestKind: RequestFailover},
		AddRequest{RequestKind: RequestRollback},
		AddRequest{RequestKind: RequestDrain},
		BeginOperation{Service: "x", Node: "a", Token: "t", OperationKind: OperationRollback},
		BeginOperation{Service: "one", Node: "x", Token: "t", OperationKind: OperationRollback},
		BeginOperation{Service: "one", Node: "a", OperationKind: OperationRollback},
		BeginOperation{Service: "one", Node: "a", Token: "t", OperationKind: "x"},
		nil,
	} {
		if _, err := Apply(s, Entry{Command: c}); !errors.Is(err, ErrUnknown) {
			t.Errorf("%T %+v: %v", c, c, err)
		}
	}
}

func TestCommandsAtTheWrongTime(t *testing.T) {
	rollback := AddRequest{RequestKind: RequestRollback, Service: "one"}
	powerOffB := OrderFence{Node: "b", BootID: "b1", Executor: "a", MayPowerOff: true}
	suspended := testState(t, powerOffB, maintain)
	for name, c := range map[string]struct {
		state   State
		command Command
		want    error
	}{
		"watchdog of another boot":     {testState(t), SetWatchdog{Node: "b", BootID: "b0", Watchdog: time.Second}, ErrStale},
		"the same watchdog":            {testState(t), SetWatchdog{Node: "b", BootID: "b1"}, ErrStale},
		"a negative watchdog":          {testState(t), SetWatchdog{Node: "b", BootID: "b1", Watchdog: -1}, ErrRefused},
		"renewing an ended operation":  {testState(t), RenewOperation{Token: "t"}, ErrStale},
		"ending it again":              {testState(t), EndOperation{Token: "t"}, ErrStale},
		"rollback in maintenance mode": {testState(t, maintain), rollback, ErrMaintenance},
		"rollback during a move":       {testState(t, switchover), rollback, ErrRefused},
		"a second move":                {testState(t, switchover, release, vacate), switchover, ErrRefused},
		"request for another epoch":    {testState(t), AddRequest{RequestKind: RequestStop, Service: "one", Epoch: 7}, ErrRefused},
		"power-off in maintenance":     {suspended, StartPowerOff{Fence: lastFenceID(suspended), Attempt: 1}, ErrMaintenance},
		"event without a reason":       {testState(t), AddEvent{EventKind: EventProblem}, ErrRefused},
		"event of a decision":          {testState(t), AddEvent{EventKind: EventGrant, Reason: "x"}, ErrRefused},
		"row with a long node":         {testState(t), SetRow{Table: "t", Key: "k", Node: NodeName(strings.Repeat("n", maxKey+1))}, ErrRefused},
		"row with a long proof":        {testState(t), SetRow{Table: "t", Key: "k", Proof: ProofKind(strings.Repeat("p", maxName+1))}, ErrRefused},
	} {
		if _, err := Apply(c.state, Entry{Command: c.command}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	old := testState(t)
	old.Level = levelHosts
	for _, c := range []Command{BeginOperation{}, Compared{}, NoteRollback{}} {
		if _, err := Apply(old, Entry{Command: c}); !errors.Is(err, ErrLevel) {
			t.Errorf("%T at level 13: %v", c, err)
		}
	}
}

func TestAnswersToOpenRequests(t *testing.T) {
	blocked := BlockService{Service: "one", Reason: "no node"}
	for name, c := range map[string]struct {
		commands []Command // the first request among them is answered
		after    time.Duration
		want     RequestState
		says     string
	}{
		"start waits":                 {[]Command{vacate, startOne}, 0, RequestOpen, ""},
		"start is blocked":            {[]Command{vacate, startOne, blocked}, 0, RequestOpen, "waits: no node"},
		"start takes too long":        {[]Command{vacate, startOne}, time.Hour, RequestFailed, "did not respond in time; keepone keeps trying"},
		"stopped after a start":       {[]Command{vacate, startOne, stopOne}, 0, RequestFailed, "stopped meanwhile"},
		"stop waits":                  {[]Command{stopOne}, 0, RequestOpen, ""},
		"stop is blocked":             {[]Command{stopOne, blocked}, 0, RequestOpen, "waits: no node"},
		"stopped during a move":       {[]Command{switchover, stopOne}, 0, RequestFailed, "superseded"},
		"undrained during a drain":    {[]Command{drainB, AddRequest{RequestKind: RequestUndrain, Node: "b"}}, 0, RequestFailed, "undrained meanwhile"},
		"drain in maintenance mode":   {[]Command{drainB, maintain}, 0, RequestOpen, "waits until maintenance mode is off; then for one"},
		"host fence, and maintenance": {[]Command{hostFenceKVM7, maintain}, 0, RequestRefused, "kvm7 is not fenced: maintenance mode has begun"},
		"node fence, and maintenance": {[]Command{hostFenceC, maintain}, 0, RequestRefused, "c is not fenced: maintenance mode has begun"},
		"host fence is not ordered":   {[]Command{hostFenceKVM7}, time.Hour, RequestFailed, "other machines were being powered off for 1m0s"},
		"node fence is not ordered":   {[]Command{hostFenceC}, time.Hour, RequestFailed, "not started within 1m0s: a is the leader, and no other voter can lead"},
	} {
		s := hostState(t, c.commands...)
		d := &decider{s: s, v: silentC(s), now: s.Now.Add(c.after)}
		if state, answer := d.answer(s.Requests[0]); state != c.want || answer != c.says {
			t.Errorf("%s: %s %q", name, state, answer)
		}
	}
}

func TestHostIsRemovedDuringItsFence(t *testing.T) {
	requested := hostState(t, hostFenceKVM7)
	v := online(requested, "a")
	for name, s := range map[string]State{"before the order": requested, "after the order": decideAndApply(t, requested, v)} {
		s.Spec.Hosts = nil
		s = decideAndApply(t, s, v)
		if r := newestRequest(s); r.State != RequestFailed || !strings.Contains(r.Answer, "removed from the cluster document") {
			t.Errorf("%s: %s %q", name, r.State, r.Answer)
		}
	}
}

func TestPowerOnIsRefused(t *testing.T) {
	poweredOff := testState(t, vacate, OrderFence{Node: "b", BootID: "b1", Executor: "a", MayPowerOff: true})
	id := lastFenceID(poweredOff)
	poweredOff = apply(t, poweredOff, StartPowerOff{Fence: id, Attempt: 1}, AddProof{Fence: id, Proof: bmcOff})
	poweredOff.Spec.PowerOn = true
	earlier := func(node NodeName, age time.Duration) func(*State) {
		return func(s *State) {
			s.PowerOffs = append([]PowerOff{{Node: node, BootID: "earlier", At: s.Now.Add(-age)}}, s.PowerOffs...)
		}
	}
	for name, c := range map[string]struct {
		change  func(*State)
		refused bool
	}{
		"nothing is against it":       {func(*State) {}, false},
		"not configured":              {func(s *State) { s.Spec.PowerOn = false }, true},
		"under Pacemaker":             {func(s *State) { s.Spec.Manager = ManagerPacemaker }, true},
		"maintenance mode":            {func(s *State) { s.Maintenance.On = true }, true},
		"on request":                  {func(s *State) { s.Requests = []Request{{Kind: RequestFence, BootID: "b1"}} }, true},
		"a request for another boot":  {func(s *State) { s.Requests = []Request{{Kind: RequestFence, BootID: "b0"}} }, false},
		"another request":             {func(s *State) { s.Requests = []Request{{Kind: RequestDrain, BootID: "b1"}} }, false},
		"twice within an hour":        {earlier("b", time.Minute), true},
		"twice within a day":          {earlier("b", 2*time.Hour), false},
		"another node within an hour": {earlier("c", time.Minute), false},
	} {
		s := poweredOff
		c.change(&s)
		if _, err := Apply(s, Entry{Command: PowerOn{Fence: id, By: "a"}}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFinalizeAddsCertificateKeys(t *testing.T) {
	heartbeat, certificate := bytes.Repeat([]byte{1}, publicKeySize), bytes.Repeat([]byte{2}, publicKeySize)
	s := testState(t)
	keys := map[NodeName][]byte{"stranger": certificate}
	for name, node := range s.Nodes {
		node.PublicKey, keys[name] = heartbeat, certificate
		s.Nodes[name] = node
	}
	keys["c"] = []byte("short")
	s = apply(t, s, Finalize{Level: Level, Keys: keys})
	if !bytes.Equal(s.Nodes["a"].CertificateKey(), certificate) || !bytes.Equal(s.Nodes["c"].PublicKey, heartbeat) || len(s.Nodes) != 4 {
		t.Fatalf("%+v", s.Nodes)
	}
	if name := s.memberWithoutKey(keys); name != "c" {
		t.Errorf("the member without a key is %q", name)
	}
	keys["a"], keys["c"] = heartbeat, certificate
	if name := s.memberWithoutKey(keys); name != "" {
		t.Errorf("the member without a key is %q", name)
	}
	s = apply(t, s, Finalize{Level: Level, Keys: keys})
	if !bytes.Equal(s.Nodes["a"].CertificateKey(), certificate) || !bytes.Equal(s.Nodes["c"].CertificateKey(), certificate) {
		t.Errorf("a key was replaced or is missing: %+v", s.Nodes)
	}
	if _, err := Apply(s, Entry{Command: Finalize{Level: Level, Keys: keys}}); !errors.Is(err, ErrRefused) {
		t.Errorf("with all keys: %v", err)
	}
}

func TestCommittedLastHeartbeatCounts(t *testing.T) {
	const now = Time(time.Hour)
	for name, c := range map[string]struct {
		node Node
		want Time
	}{
		"an earlier leader has noticed the silence": {Node{State: NodeDown, LastHeartbeat: 5}, 5},
		"no time is committed":                      {Node{State: NodeDown}, now.Add(-time.Second)},
		"the time is of an earlier boot":            {Node{State: NodeOnline, LastHeartbeat: 5}, now.Add(-time.Second)},
	} {
		d := &decider{s: State{Nodes: map[NodeName]Node{"b": c.node}}, v: View{Nodes: map[NodeName]NodeView{"b": {Silent: time.Second}}}, now: now}
		if got := d.lastHeartbeat("b"); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestOnlyAHealthyDaemonCarriesOutAFence(t *testing.T) {
	s := testState(t)
	for name, change := range map[string]func(*NodeView){
		"silent":         func(v *NodeView) { v.Live = LiveSuspect },
		"no daemon":      func(v *NodeView) { v.Daemon = false },
		"without report": func(v *NodeView) { v.Report = nil },
	} {
		v := online(s, "a")
		c := v.Nodes["c"]
		change(&c)
		v.Nodes["c"] = c
		d := &decider{s: s, v: v, now: s.Now}
		if got := joinNames(d.executors(Fence{Node: "b"})); got != "a, w" {
			t.Errorf("c is %s: the executors are %s", name, got)
		}
	}
}

func TestStorageProofDoesNotDisplaceTheProofOfANode(t *testing.T) {
	n := &nextState{State: testState(t)}
	n.Fences = []Fence{
		{ID: 1, Node: "b", Proofs: []Proof{bmcOff}},
		{ID: 2, Node: "b", Proofs: []Proof{bmcOff}},
		{ID: 3, Node: "b", Proofs: []Proof{{Kind: ProofStorage}}},
		{ID: 4, Node: "b"},
		{ID: 5, Node: "removed", Proofs: []Proof{bmcOff}},
	}
	if kept := n.newestFences(); len(kept) != 2 || !kept[2] || !kept[4] {
		t.Errorf("kept: %v", kept)
	}
}

func TestLeaseEndIsCountedForEachGrant(t *testing.T) {
	n := &nextState{State: testState(t, SetWatchdog{Node: "b", BootID: "b1", Watchdog: time.Second})}
	f := Fence{Node: "b", BootID: "b1", Targets: []Target{{Service: "one", Epoch: 1, LeaseOver: true, LeaseOverSince: 5}}}
	got := n.recordLeaseEnds(f, []Target{
		{Service: "one", Epoch: 1, LeaseOver: true}, {Service: "one", Epoch: 2, LeaseOver: true}, {Service: "two", Epoch: 1, LeaseOver: true}, {Service: "two", Epoch: 2},
	})
	for i, want := range []Time{5, n.Now, n.Now, 0} {
		if got[i].LeaseOverSince != want {
			t.Errorf("%+v, want since %d", got[i], want)
		}
	}
}

// The holder was powered off in maintenance mode, and is still heard. The policy also needs its storage cut off.
func TestFenceAloneExplainsWhyItsTargetWaits(t *testing.T) {
	requested := fenceB
	requested.WholeNode = true
	s := testState(t, maintain, acceptB, stopOne, requested)
	s.Spec.Fencing = policies["both"]
	s = apply(t, s, offProofB)
	v := online(s, "a")
	if blocks := decided[BlockService](s, v); len(blocks) != 1 || blocks[0].Reason == "" {
		t.Errorf("want one reason: %+v", blocks)
	}
}
