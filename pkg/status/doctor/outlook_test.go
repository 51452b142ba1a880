package doctor

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// silentCeph counts the requests that time out.
type silentCeph struct{ requests atomic.Int64 }

func (*silentCeph) Close() {}

func (c *silentCeph) Do(context.Context, helper.Request) (helper.Response, error) {
	c.requests.Add(1)
	return helper.Response{}, context.DeadlineExceeded
}

func TestOnlyTheHolderReportsAnOutlook(t *testing.T) {
	for self, isHolder := range map[core.NodeName]bool{"n1": true, "n2": false} {
		synctest.Test(t, func(t *testing.T) {
			state := stateWithMapper("auto")
			state.Services = map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n1", Phase: core.PhaseRunning}}}
			began := time.Now()
			cluster := &silentCeph{}
			watch := &OutlookWatch{
				Self: self, Ceph: NewCeph(func() Connection { return cluster }), Changed: func() {},
				Watch: func() (core.State, <-chan struct{}) { return state, nil },
				Now:   func() core.Time { return core.Time(time.Second + time.Since(began)) },
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			watch.Run(ctx)
			var own api.Own
			watch.AddOwn(&own)
			requests := cluster.requests.Load()
			if !isHolder && (own.Ceph != nil || requests > 0) {
				t.Errorf("another node has made %d requests: %+v", requests, own.Ceph)
			}
			if isHolder && (!own.Ceph.IsCurrent(&state, watch.Now()) || own.Ceph.Problem == "" || requests > 70) {
				t.Errorf("the holder has made %d requests: %+v", requests, own.Ceph)
			}
		})
	}
}
