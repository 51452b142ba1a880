package drain

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// monitored is a front-end that has been set up. Its host n1 is lost, and n2 and n3 work.
type monitored struct {
	*Server
	cluster *accesstest.Cluster
	cloud   *accesstest.Oned

	mu      sync.Mutex
	noLogin []string // hosts that refuse the front-end's key
}

func newMonitored(t *testing.T) *monitored {
	t.Helper()
	m := &monitored{}
	m.Server, m.cluster, m.cloud = newCloud(t, "")
	m.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case accesstest.CommandName(argv) == "data period":
			return 0, "", nil
		case slices.Contains(m.noLogin, argv[len(argv)-2]) || argv[len(argv)-2] == "n1":
			return 255, "Permission denied (publickey)", nil
		}
		_, marker, _ := strings.Cut(argv[len(argv)-1], "echo ")
		return 0, marker, nil
	}
	err := m.CommitChange(t.Context(), func(s *core.State) (core.Command, error) { return opennebula.Setups.Put(s, "one", opennebula.Setup{}) })
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *monitored) refuseLogins(hosts ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noLogin = hosts
}
