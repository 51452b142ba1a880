package volume

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestUpgradeIsRefusedOnBattery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newWithVolume(t)
		s.OnBattery = func(*core.State) []string { return []string{"ups@nut"} }
		_, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			t.Error("the command has run")
			return 0, nil
		})
		if !rpc.IsRefused(err) || !strings.Contains(err.Error(), "UPS ups@nut is on battery") {
			t.Errorf("got %v", err)
		}
	})
}
