package doctor

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// TestProgress: who asks for checks hears of each node when it has answered, or why it has not.
func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Checker{
			CephUser: storage.NewCephUser("keepone", ""),
			State: func() core.State {
				return core.State{Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1"}, "n2": {Name: "n2"}, "n3": {Name: "n3"}}}
			},
			Facts: func(context.Context) api.Facts {
				return api.Facts{BMC: map[core.NodeName]string{}, View: core.View{Nodes: map[core.NodeName]core.NodeView{}}}
			},
			Call: func(ctx context.Context, member core.NodeName, _ string, _, _ any) error {
				switch member {
				case "n2":
					time.Sleep(5 * time.Second)
				case "n3":
					<-ctx.Done()
					return errors.New("no answer")
				}
				return nil
			},
		}
		var got []api.Progress
		ctx, stop := WithProgress(t.Context(), func(v any) error {
			got = append(got, v.(api.Progress))
			return nil
		})
		c.FenceCheck(ctx)
		if want := []api.Progress{
			{After: 0, Text: "n1 is checked"},
			{After: 5 * time.Second, Text: "n2 is checked"},
			{After: findingsTimeout, Text: "n3 can't be checked: no answer"},
		}; !slices.Equal(got, want) {
			t.Errorf("%+v", got)
		}
		stop()
		ended(ctx, "n1", "")
		if len(got) != 3 {
			t.Error("it goes on after the end")
		}
	})
}
