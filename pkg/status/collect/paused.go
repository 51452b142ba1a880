package collect

import (
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// addPaused adds the services that each online node has paused. It uses heartbeats, because reports need a leader.
func (c *Collector) addPaused(f *api.Facts) {
	for name, node := range f.View.Nodes {
		heartbeat, _, _ := c.Observer.Beat(name)
		for _, held := range heartbeat.Services {
			if held.State == guard.ServicePaused && node.Live == core.LiveOnline {
				own := f.Own[name]
				own.Paused = append(own.Paused, held.Service)
				f.Own[name] = own
			}
		}
	}
}
