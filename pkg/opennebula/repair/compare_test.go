package repair

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestDeploymentIsEnded: what OpenNebula still tries on a lost host ends before the VM is moved.
func TestDeploymentIsEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		cloud.Add(1, 2) // was being started there
		var ended []string
		s.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
			if accesstest.CommandName(argv) == "end logins" {
				ended = append(ended, argv[len(argv)-1])
				if cloud.Taken() != nil {
					t.Error("OpenNebula was told before that")
				}
			}
			return 0, "", nil
		}
		if _, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore); err != nil || !slices.Equal(ended, []string{"n1"}) {
			t.Errorf("ended the logins to %q, %v", ended, err)
		}
	})
}

// TestLoginsDoNotEnd: the repair fails in time, and OpenNebula is told nothing.
func TestLoginsDoNotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		cloud.Add(1, 2)
		s.FrontEnds.Run = func(ctx context.Context, _ core.ServiceName, _ oned.User, _ []string, _ io.Reader) (int, string, error) {
			<-ctx.Done()
			return -1, "", ctx.Err()
		}
		ctx, end := context.WithTimeout(t.Context(), 2*access.LoginsTimeout)
		defer end()
		found, err := s.reconcile(ctx, accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore)
		if orders := cloud.Taken(); err != nil || len(found.Findings) != 1 || found.Findings[0].Failure == "" || orders != nil {
			t.Errorf("found %+v, did %q, %v", found, orders, err)
		}
	})
}
