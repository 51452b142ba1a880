package guard

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const sec = boottime.Time(time.Second)

func TestLeases(t *testing.T) {
	one, two := GrantID{"one", 1}, GrantID{"one", 2}
	ack := func(seq uint64, sent boottime.Time, term uint64, grants ...GrantID) Ack {
		return Ack{Seq: seq, Sent: sent, Term: term, Lease: 3 * time.Second, Grants: grants}
	}
	for _, tt := range []struct {
		name string
		acks []Ack
		id   GrantID
		want boottime.Time
		err  error // of the last acknowledgement
	}{
		{"starts when the heartbeat was sent", []Ack{ack(1, 10*sec, 1, one)}, one, 13 * sec, nil},
		{"other epoch", []Ack{ack(1, 10*sec, 1, one)}, two, 0, nil},
		{"late acknowledgement of an older heartbeat", []Ack{ack(2, 11*sec, 1, one), ack(1, 10*sec, 1, one)}, one, 14 * sec, nil},
		{"heartbeat was not sent", []Ack{ack(9, 10*sec, 1, one)}, one, 0, ErrNotSent},
		{"heartbeat was sent at another time", []Ack{ack(1, 99*sec, 1, one)}, one, 0, ErrNotSent},
		{"sequence number 0", []Ack{ack(0, 0, 1, one)}, one, 0, ErrNotSent},
		{"lower term", []Ack{ack(1, 10*sec, 5, one), ack(2, 11*sec, 4, one)}, one, 13 * sec, ErrOldTerm},
		{"lower term, no lease before", []Ack{ack(1, 10*sec, 5), ack(2, 11*sec, 4, one)}, one, 0, ErrOldTerm},
		{"next acknowledgement names another grant", []Ack{ack(1, 10*sec, 1, one), ack(2, 11*sec, 1, two)}, one, 13 * sec, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := NewLeases(3 * time.Second)
			l.NoteHeartbeat(1, 10*sec)
			l.NoteHeartbeat(2, 11*sec)
			var err error
			for _, a := range tt.acks {
				_, err = l.Acknowledge(a, a.Sent)
			}
			if !errors.Is(err, tt.err) || (tt.err == nil && err != nil) {
				t.Errorf("error %v, want %v", err, tt.err)
			}
			if got, ok := l.Lease(tt.id, 12*sec); got != tt.want || ok != (tt.want > 12*sec) {
				t.Errorf("lease until %v %t, want %v", got, ok, tt.want)
			}
			if _, ok := l.Lease(tt.id, tt.want); ok {
				t.Error("the lease has not ended at its end")
			}
		})
	}
}

// TestLateAckWithCoarseClock: a heartbeat's number is a clock reading, and a clock may have coarse
// steps. An acknowledgement that arrives after later heartbeats were sent still counts.
func TestLateAckWithCoarseClock(t *testing.T) {
	one := GrantID{"one", 1}
	l := NewLeases(3 * time.Second)
	step := boottime.Time(200 * time.Millisecond)
	for i := range boottime.Time(maxSent + 10) {
		l.NoteHeartbeat(uint64(sec+i*step), sec+i*step)
	}
	newest := sec + boottime.Time(maxSent+9)*step
	for _, tt := range []struct {
		ago  boottime.Time
		want error
	}{{10, nil}, {1, nil}, {0, nil}, {maxSent - 1, nil}, {maxSent, ErrNotSent}} {
		sent := newest - tt.ago*step
		if _, err := l.Acknowledge(Ack{Seq: uint64(sent), Sent: sent, Term: 1, Lease: 3 * time.Second, Grants: []GrantID{one}}, newest); !errors.Is(err, tt.want) {
			t.Errorf("%d heartbeats ago: %v, want %v", tt.ago, err, tt.want)
		}
	}
}

func TestGraceWithoutLease(t *testing.T) {
	l := NewLeases(3 * time.Second)
	id := GrantID{"one", 1}
	if l.Deadline(id) != 0 {
		t.Error("a grant without a record has a deadline in the future")
	}
	l.NoteRecord(id, 10*sec)
	l.NoteRecord(id, 20*sec)
	if got := l.Deadline(id); got != 13*sec {
		t.Errorf("deadline %v, want one lease after the record was first seen", got)
	}
	if _, ok := l.Lease(id, 11*sec); ok {
		t.Error("the grace counts as a lease (I4)")
	}
}

func TestMaintenance(t *testing.T) {
	l := NewLeases(3 * time.Second)
	id := GrantID{"one", 1}
	l.NoteHeartbeat(1, 10*sec)
	l.NoteHeartbeat(2, 11*sec)
	l.NoteHeartbeat(3, 12*sec)
	delay := time.Duration(0)
	ack := func(seq uint64, sent boottime.Time, left time.Duration) {
		if _, err := l.Acknowledge(Ack{Seq: seq, Sent: sent, Term: 1, Lease: 3 * time.Second, Grants: []GrantID{id}, Maintenance: left}, sent.Add(delay)); err != nil {
			t.Fatal(err)
		}
	}
	ack(2, 11*sec, time.Hour)
	if got := l.Deadline(id); got != 11*sec+3600*sec-7200*sec/1000 {
		t.Errorf("deadline %v, want the end of maintenance on the slowest allowed clock", got)
	}
	if _, ok := l.Lease(GrantID{"one", 2}, 12*sec); ok {
		t.Error("maintenance mode gives a lease without a grant (I4)")
	}
	ack(1, 10*sec, 0)
	if !l.InMaintenance(20 * sec) {
		t.Error("an older acknowledgement has ended maintenance mode")
	}
	ack(3, 12*sec, 0)
	if l.InMaintenance(13*sec) || l.Deadline(id) != 15*sec {
		t.Errorf("maintenance mode has ended, deadline %v", l.Deadline(id))
	}
	l.NoteHeartbeat(4, 13*sec)
	delay = 3*time.Second + time.Millisecond
	if ack(4, 13*sec, time.Hour); l.InMaintenance(17 * sec) {
		t.Error("maintenance mode was taken from an acknowledgement that arrived after its lease (I5)")
	}
}

// TestLeasesAgainstModel compares Leases with a simple model that keeps all acknowledgements.
func TestLeasesAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := NewLeases(3 * time.Second)
		var accepted []Ack
		var highest uint64
		sent := map[uint64]boottime.Time{}
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			seq := uint64(i + 1)
			sent[seq] = boottime.Time(i+1) * sec
			l.NoteHeartbeat(seq, sent[seq])
			of := uint64(rapid.IntRange(1, i+1).Draw(t, "of"))
			a := Ack{
				Seq: of, Sent: sent[of], Term: uint64(rapid.IntRange(1, 3).Draw(t, "term")),
				Lease:  time.Duration(rapid.IntRange(1, 5).Draw(t, "lease")) * time.Second,
				Grants: []GrantID{{"one", core.Epoch(rapid.IntRange(1, 3).Draw(t, "epoch"))}},
			}
			if rapid.Bool().Draw(t, "forged") {
				a.Sent++
			}
			_, _ = l.Acknowledge(a, a.Sent)
			if a.Sent == sent[of] && a.Term >= highest {
				accepted, highest = append(accepted, a), a.Term
			}
			for epoch := core.Epoch(1); epoch <= 3; epoch++ {
				var want, newest boottime.Time
				for _, a := range accepted {
					if a.Grants[0].Epoch == epoch && a.Sent >= newest {
						want, newest = a.Sent.Add(a.Lease), a.Sent
					}
				}
				if got, _ := l.Lease(GrantID{"one", epoch}, 0); got != want {
					t.Fatalf("lease of epoch %d until %v, want %v", epoch, got, want)
				}
			}
		}
	})
}

// TestLeaderCountsLongerThanHolder: whatever the delays are, the leader never considers a lease
// ended that its holder still has (I5). The holder's clock has an offset and is slower by 500 ppm.
func TestLeaderCountsLongerThanHolder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const lease, margin = 3 * time.Second, 500 * time.Millisecond
		offset := boottime.Time(rapid.Int64Range(0, int64(time.Hour)).Draw(t, "offset"))
		holder := func(real boottime.Time) boottime.Time { return offset + real - real/2000 }
		l := NewLeases(lease)
		leader, elected := NewLeaderLeases(0, lease, margin), false
		id, now := GrantID{"one", 1}, boottime.Time(0)
		for i := range rapid.IntRange(1, 30).Draw(t, "heartbeats") {
			now += boottime.Time(rapid.Int64Range(1, int64(2*time.Second)).Draw(t, "gap"))
			seq, sent := uint64(i+1), holder(now)
			l.NoteHeartbeat(seq, sent)
			arrived := now + boottime.Time(rapid.Int64Range(0, int64(time.Second)).Draw(t, "delay"))
			if !elected && rapid.IntRange(0, 9).Draw(t, "election") == 0 {
				leader, elected = NewLeaderLeases(arrived, lease, margin), true // it does not know the leases of the previous leader
			}
			leader.Acked(id, arrived)
			if rapid.Bool().Draw(t, "lost") {
				continue
			}
			_, _ = l.Acknowledge(Ack{Seq: seq, Sent: sent, Term: 1, Lease: lease, Grants: []GrantID{id}}, sent)
			expiry := leader.Expiry(id)
			if !leader.Expired(id, expiry) || leader.Expired(id, expiry-1) {
				t.Fatal("Expired and Expiry differ")
			}
			if until := l.Deadline(id); holder(expiry) < until {
				t.Fatalf("ended for the leader at %v, for the holder at %v", holder(expiry), until)
			}
		}
	})
}

func TestNewLeaderWaitsOneLease(t *testing.T) {
	l := NewLeaderLeases(100*sec, 3*time.Second, 500*time.Millisecond)
	if l.Expired(GrantID{"unknown", 1}, 103*sec+sec/2) {
		t.Error("expired earlier than one lease and its margin after the barrier")
	}
	if !l.Expired(GrantID{"unknown", 1}, 104*sec) {
		t.Error("not expired one lease and its margin after the barrier")
	}
	l.Acked(GrantID{"one", 1}, 110*sec)
	l.Acked(GrantID{"one", 1}, 105*sec)
	if l.Expired(GrantID{"one", 1}, 113*sec) {
		t.Error("an older heartbeat has made the lease shorter")
	}
}

// TestLeaderLeaseExpiry: the leader adds a margin for the holder's clock and for scheduling (I5).
func TestLeaderLeaseExpiry(t *testing.T) {
	l := NewLeaderLeases(0, 3*time.Second, 500*time.Millisecond)
	l.Acked(GrantID{"one", 1}, 10*sec)
	want := (10 * sec).Add(3*time.Second + 3*time.Second/500 + 500*time.Millisecond)
	if got := l.Expiry(GrantID{"one", 1}); got != want {
		t.Errorf("expires at %v, want %v", got, want)
	}
}

func TestLeaseFileRoundTrip(t *testing.T) {
	l := NewLeases(3 * time.Second)
	l.NoteHeartbeat(1, 10*sec)
	l.NoteRecord(GrantID{"two", 3}, 9*sec)
	if _, err := l.Acknowledge(Ack{Seq: 1, Sent: 10 * sec, Term: 4, Lease: 3 * time.Second, Grants: []GrantID{{"one", 1}}, Maintenance: time.Minute}, 11*sec); err != nil {
		t.Fatal(err)
	}
	files := runFiles{dir: t.TempDir()}
	if err := files.SaveLeases(l.Encode()); err != nil {
		t.Fatal(err)
	}
	text, err := files.LoadLeases()
	if err != nil {
		t.Fatal(err)
	}
	loaded := NewLeases(3 * time.Second)
	if err := loaded.Decode(string(text)); err != nil {
		t.Fatal(err)
	}
	for _, id := range []GrantID{{"one", 1}, {"two", 3}, {"three", 1}} {
		if got, want := loaded.Deadline(id), l.Deadline(id); got != want {
			t.Errorf("%v: %v, want %v", id, got, want)
		}
	}
	if loaded.Term() != 4 {
		t.Errorf("term %d", loaded.Term())
	}
	if err := loaded.Decode(string(text[:len(text)/2])); !errors.Is(err, errLeaseFile) {
		t.Errorf("half a file: %v", err)
	}
}

func FuzzLeaseFile(f *testing.F) {
	f.Add("keepone-leases 1\nterm 1\nmaintenance 0 1 2\nuntil one 1 2\nseen one 1 2\nend\n")
	f.Fuzz(func(t *testing.T, text string) {
		l := NewLeases(0)
		if l.Decode(text) == nil {
			if err := NewLeases(0).Decode(string(l.Encode())); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestLostLeaseFile: without guard.leases a running service gets no grace (I5). One whose record
// can't be read gets it, since it can't be contained. The next guard can read what this one saves,
// also on a node that has just booted.
func TestLostLeaseFile(t *testing.T) {
	dir := t.TempDir()
	if err := (release.Record{Service: "one", Epoch: 1, Run: 1}).Save(dir); err != nil {
		t.Fatal(err)
	}
	damaged := release.Record{Service: "two"}
	if err := errors.Join(damaged.Save(dir), os.WriteFile(release.Dir(dir, "two")+"/"+release.RecordFile, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	p, err := NewProcess(Options{RunDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	now := boottime.Now()
	if p.guard.Deadline(GrantID{"one", 1}) > now {
		t.Error("the service was given a grace")
	}
	if p.guard.Deadline(GrantID{"two", 0}) < now {
		t.Error("a service with a damaged record has no grace to get a new one")
	}
	text, err := os.ReadFile(dir + "/" + leasesName)
	if err != nil {
		t.Fatal(err)
	}
	if err := NewLeases(time.Second).Decode(string(text)); err != nil {
		t.Error(err)
	}
}
