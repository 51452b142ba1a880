package core

import (
	"fmt"
	"testing"
	"time"
)

func withShare(readOnly bool) step {
	return editSpec(func(s *Spec) {
		s.Service("one").Shares = []ShareSpec{{Mount: "/mnt/one", Path: "/data", Source: "nas:/one", ReadOnly: readOnly}}
	})
}

var (
	writableShare   = withShare(false)
	databaseOnDB1   = NoteDatabase{Service: "one", Epoch: 1, Run: 1, Server: "db1"}
	outsideDatabase = commit(databaseOnDB1)
	onlyCutOff      = together(commit(fenceOver), storageCutOff)
)

func reportsContained(sharesWritten bool) step {
	return commit(Contained{Service: "one", Epoch: 1, BootID: "b1", SharesWritten: sharesWritten})
}

// proven gives the newest fence a proof without the checks of AddProof.
func proven(kind ProofKind) step {
	return editFence(func(f *Fence) { f.Proofs = append(f.Proofs, Proof{Kind: kind, BootID: "b1", Service: "one", Epoch: 1}) })
}

// TestOutsideWritesNeedMoreThanStorage: a grant ends only when every way in which its holder writes is cut off (I3).
func TestOutsideWritesNeedMoreThanStorage(t *testing.T) {
	ends := func(x *situation) bool {
		entry := Entry{At: x.s.Now, Command: endLost}
		_, err := Apply(x.s, entry)
		if isSafe := endedSafely(x.s, entry, x.one()); isSafe != (err == nil) {
			t.Errorf("Check finds the end safe: %t, but Apply returns %v", isSafe, err)
		}
		return err == nil
	}
	checkValues(t, ends, variants[bool]{
		"only a volume":                      expect(true, onlyCutOff),
		"a read-only share":                  expect(true, withShare(true), onlyCutOff),
		"share":                              expect(false, writableShare, onlyCutOff),
		"share, below level 21":              expect(true, writableShare, atLevel(levelPatience), onlyCutOff),
		"share, off":                         expect(true, writableShare, onlyCutOff, proven(ProofBMCOff)),
		"share, rebooted":                    expect(true, writableShare, onlyCutOff, proven(ProofRebooted)),
		"share, confirmed":                   expect(true, writableShare, withPolicy("storage"), onlyCutOff, proven(ProofHuman)),
		"share, watchdog":                    expect(false, writableShare, withPolicy("strict"), onlyCutOff, proven(ProofWatchdog)),
		"share, contained":                   expect(false, writableShare, onlyCutOff, reportsContained(false)),
		"share, written":                     expect(true, writableShare, onlyCutOff, reportsContained(true)),
		"share, written later":               expect(true, writableShare, onlyCutOff, reportsContained(false), reportsContained(true)),
		"share, written, volume not cut off": expect(false, writableShare, reportsContained(true)),
		"share, made read-only meanwhile":    expect(true, writableShare, onlyCutOff, withShare(true)),
		"database":                           expect(false, outsideDatabase, onlyCutOff),
		"database, off":                      expect(true, outsideDatabase, onlyCutOff, proven(ProofBMCOff)),
		"database, contained":                expect(true, outsideDatabase, onlyCutOff, reportsContained(false)),
		"database, watchdog":                 expect(true, outsideDatabase, onlyCutOff, proven(ProofWatchdog)),
		"database, watchdog, bmc-only":       expect(false, outsideDatabase, withPolicy("bmc-only"), onlyCutOff, proven(ProofWatchdog)),
		"database, watchdog, both":           expect(false, outsideDatabase, withPolicy("both"), onlyCutOff, proven(ProofWatchdog)),
		"database and share, watchdog":       expect(false, outsideDatabase, writableShare, onlyCutOff, proven(ProofWatchdog)),
	})
}

func TestEffectivePolicy(t *testing.T) {
	policy := func(x *situation) string {
		p := x.s.EffectivePolicy("one")
		return fmt.Sprint(p.Require, p.Proofs)
	}
	checkValues(t, policy, variants[string]{
		"only a volume":     expect("any[bmc-off storage]"),
		"share":             expect("any[bmc-off]", writableShare),
		"share, both":       expect("all[bmc-off storage]", writableShare, withPolicy("both")),
		"share, storage":    expect("any[human]", writableShare, withPolicy("storage")),
		"database":          expect("any[bmc-off watchdog]", outsideDatabase),
		"database, storage": expect("any[watchdog]", outsideDatabase, withPolicy("storage")),
	})
}

// TestDatabaseIsForgottenOnlyByALaterRun: oned keeps its connections when oned.conf is edited (I3).
func TestDatabaseIsForgottenOnlyByALaterRun(t *testing.T) {
	local := func(run int) NoteDatabase { return NoteDatabase{Service: "one", Epoch: 1, Run: run} }
	x := newSituation(t, outsideDatabase)
	for name, c := range map[string]NoteDatabase{"in the same run": local(1), "in no current run": local(2), "repeated": databaseOnDB1} {
		if x.refusal(c) == "" {
			t.Errorf("%s: accepted", name)
		}
	}
	commit(runFails, Restart{Service: "one", Epoch: 1, Run: 1}, local(2))(x)
	if writes := x.s.OutsideWrites("one"); writes.Any() {
		t.Errorf("it still writes to %s", writes)
	}
	if newSituation(t, atLevel(levelPatience)).refusal(databaseOnDB1) == "" {
		t.Error("accepted below level 21")
	}
	if Authority(x.s, "c", "a", local(2)) == nil {
		t.Error("another node reports for the holder")
	}
}

// TestClientScopeExcludesOutsideWrites: Pacemaker starts the service elsewhere on these proofs (I3).
func TestClientScopeExcludesOutsideWrites(t *testing.T) {
	isEnough := func(x *situation) bool {
		_, all := x.s.ClientProofs("b1")
		return all
	}
	wholeAndCutOff := together(commit(downB, fenceOver), forWholeNode, storageCutOff)
	checkValues(t, isEnough, variants[bool]{
		"only a volume": expect(true, wholeAndCutOff),
		"share":         expect(false, writableShare, wholeAndCutOff),
		"database":      expect(false, outsideDatabase, wholeAndCutOff),
	})
	checkTexts(t, func(x *situation) string { return x.s.NeedsHuman("b") }, variants[string]{
		"only a volume": expect(""),
		"share":         expect("it has no BMC", writableShare),
	}, underPacemaker, lacksBMC("b"), editSpec(func(s *Spec) { s.ClientScope = true }))
}

func TestForecastNamesOutsideWrites(t *testing.T) {
	problem := func(x *situation) string {
		if forecast := Fenceable(x.s, x.v, "b", "one"); !forecast.OK {
			return forecast.Problem
		}
		return ""
	}
	armed := commit(SetWatchdog{Node: "b", BootID: "b1", Watchdog: 10 * time.Second})
	checkTexts(t, problem, variants[string]{
		"only a volume":      expect(""),
		"share":              expect("storage: not enough, because one also writes to the share at /data", writableShare, armed),
		"database":           expect("the database on db1", outsideDatabase),
		"database, watchdog": expect("", outsideDatabase, armed),
	}, lacksBMC("b"))
}
