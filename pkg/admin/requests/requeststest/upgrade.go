package requeststest

import (
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Upgrading is a cluster at level 13 whose State 092d305 has written, an hour before the clock of
// synctest begins. It has:
//
//   - the web token keepone_web_ANN, of ann, with the role operate, for an hour;
//   - the target phone, which has got "first event" and not "second event", the target mail, which
//     fails, and heartbeat_url;
//   - a backup of the service one, which has a schedule, and a backup and a failure of the service two.
type Upgrading struct {
	OneMember
}

// NewUpgrading returns the cluster. The test must be in a package directly below pkg.
func NewUpgrading(t *testing.T) *Upgrading {
	t.Helper()
	data, err := os.ReadFile("../cluster/wire/testdata/format1/level13/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	state, err := wire.DecodeSnapshot(data)
	if err != nil {
		t.Fatal(err)
	}
	return &Upgrading{OneMember: OneMember{Has: state, At: state.Now}}
}

// Finalize finalises the upgrade to this version.
func (u *Upgrading) Finalize(t *testing.T) {
	t.Helper()
	if _, err := u.Propose(t.Context(), core.Finalize{Level: core.Level}); err != nil {
		t.Fatal(err)
	}
}
