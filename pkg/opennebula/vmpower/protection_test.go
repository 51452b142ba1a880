package vmpower

import (
	"context"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestProtectionSaysWhyItIsUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Server, *accesstest.Cluster)
		hosts  int
		want   string
	}{
		"it runs here":  {change: func(*Server, *accesstest.Cluster) {}, hosts: 3},
		"it is stopped": {change: func(_ *Server, c *accesstest.Cluster) { c.StopService() }, want: "the front-end is not running"},
		"no leader": {want: "the cluster has no leader", change: func(s *Server, _ *accesstest.Cluster) {
			s.Facts = func(context.Context) api.Facts { return api.Facts{View: core.View{Settled: true}} }
		}},
		"the holder is unreachable": {want: accesstest.ErrBroken.Error(), change: func(s *Server, c *accesstest.Cluster) {
			c.MoveTo("n3")
			s.Call = func(context.Context, core.NodeName, string, any, any) error { return accesstest.ErrBroken }
		}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newRestartingCloud(t)
			c.change(s, cluster)
			p := s.newProtectionServer(func(context.Context) (api.Ceph, error) { return api.Ceph{}, accesstest.ErrBroken }, func(*core.State) bool { return false })
			all := accesstest.Must(p.list(t.Context(), accesstest.Root, opennebula.ProtectionRequest{}, nil))
			if len(all) != 1 || all[0].Summary.Unknown != c.want || len(all[0].Hosts) != c.hosts {
				t.Errorf("%+v", all)
			}
			_, err := p.list(t.Context(), accesstest.Root, opennebula.ProtectionRequest{Service: "other"}, nil)
			if err == nil || !strings.Contains(err.Error(), "has not found OpenNebula") {
				t.Errorf("a service without OpenNebula: %v", err)
			}
		})
	}
}
