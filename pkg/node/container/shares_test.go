package container

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// procAsShare returns this process as a container, and /proc as its share.
func procAsShare(t *testing.T) (release.Record, []core.ShareSpec) {
	t.Helper()
	self, err := release.Self()
	if err != nil {
		t.Fatal(err)
	}
	table, err := share.OwnTable()
	if err != nil {
		t.Fatal(err)
	}
	return release.Record{Service: "one", Epoch: 1, Run: 1, Init: self}, []core.ShareSpec{{Mount: "/proc", Path: "/proc", Source: table["/proc"].Source}}
}

func TestSharesAreWrittenBack(t *testing.T) {
	record, shares := procAsShare(t)
	unmounted := []core.ShareSpec{{Mount: "/not/mounted", Path: "/proc", Source: shares[0].Source}}
	for name, c := range map[string]struct {
		isTracked bool
		shares    []core.ShareSpec
		wantSync  bool
	}{
		"opened while the container ran":        {true, shares, true},
		"the node has unmounted it since":       {true, unmounted, true},
		"after a restart of keeponed":           {false, shares, true},
		"after a restart, and it's not mounted": {false, unmounted, false},
	} {
		t.Run(name, func(t *testing.T) {
			errUnwritten := errors.New("unwritten")
			s := &Shares{Sync: func(context.Context, *os.File) error { return errUnwritten }}
			defer s.Forget("one")
			if c.isTracked {
				s.Track(record, c.shares)
			}
			if err := s.WriteBack(t.Context(), record, c.shares); errors.Is(err, errUnwritten) != c.wantSync {
				t.Errorf("got %v, want a write-back: %t", err, c.wantSync)
			}
		})
	}
}

func TestShareIsWrittenBackByAChild(t *testing.T) {
	record, shares := procAsShare(t)
	var s Shares
	defer s.Forget("one")
	s.Track(record, shares)
	if err := s.WriteBack(t.Context(), record, shares); err != nil {
		t.Error(err)
	}
}

func TestShareThatIsStillOpeningIsNotWritten(t *testing.T) {
	record, shares := procAsShare(t)
	var s Shares
	s.grant(record).mounts["0:99"] = &openDir{path: "/data", done: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.WriteBack(ctx, record, shares); err == nil {
		t.Error("a share that does not respond counts as written")
	}
}
