package poweron

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

// site is a node with one outlet that is on. It records the orders and the Wake-on-LAN packets.
type site struct {
	off, dead, noNetwork bool
	events               []string
}

func (*site) String() string { return "plug" }

func (s *site) IsOn(context.Context) (bool, error) {
	if s.dead {
		return false, errors.New("no response")
	}
	return !s.off, nil
}

func (s *site) Switch(_ context.Context, on bool) error {
	s.off = !on
	s.events = append(s.events, map[bool]string{true: "on", false: "off"}[on])
	return nil
}

func (s *site) wake(card net.HardwareAddr, links []netip.Addr) error {
	if s.noNetwork {
		return errors.New("no interface")
	}
	s.events = append(s.events, fmt.Sprint(card, links))
	return nil
}

func (s *site) newSwitch() *Switch {
	now := func() boottime.Time { return boottime.Time(time.Now().UnixNano()) }
	reader := fence.NewReader(func(core.NodeName, core.BMCSpec) (fence.Handle, error) {
		return fence.OpenLevels("", now, fence.Level{Devices: []fence.Device{s}, Outlets: true}), nil
	})
	p := New(func() core.State { return core.State{} }, reader, slog.New(slog.DiscardHandler))
	p.WakeWith(s.wake)
	return p
}

func TestWaysToSwitchANodeOn(t *testing.T) {
	const card, packet = "02:00:00:00:00:02", "02:00:00:00:00:02 [192.0.2.2]"
	plug := &core.BMCSpec{Devices: []core.FenceDevice{{Agent: "fence_apc", Level: 1, Limit: time.Second}}}
	for name, c := range map[string]struct {
		site          site
		bmc           *core.BMCSpec
		card          string
		afterShutdown bool
		events        string
		failure       string
	}{
		"nothing":                       {failure: "no BMC"},
		"Wake-on-LAN":                   {card: card, events: packet},
		"Wake-on-LAN after a shutdown":  {card: card, afterShutdown: true, events: packet},
		"Wake-on-LAN fails":             {site: site{noNetwork: true}, card: card, failure: "no interface"},
		"an outlet that is on":          {bmc: plug},
		"an outlet that is off":         {site: site{off: true}, bmc: plug, card: card, events: packet + ", on"},
		"a dead outlet":                 {site: site{dead: true}, bmc: plug, card: card, events: packet, failure: "packet was sent"},
		"a dead outlet after shutdown":  {site: site{dead: true}, bmc: plug, card: card, afterShutdown: true, events: packet, failure: "packet was sent"},
		"only the outlet works":         {site: site{off: true, noNetwork: true}, bmc: plug, card: card, events: "on"},
		"both fail":                     {site: site{dead: true, noNetwork: true}, bmc: plug, card: card, failure: "no interface"},
		"the packet follows the outlet": {bmc: plug, card: card, afterShutdown: true, events: "off, on, " + packet},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				known := []core.NodeSpec{{Name: "n2", Links: []netip.Addr{netip.MustParseAddr("192.0.2.2")}, BMC: c.bmc, WakeOnLAN: c.card}}
				var cycled bool
				var err error
				if c.afterShutdown {
					cycled, err = c.site.newSwitch().OnAfterShutdown(t.Context(), "n2", known)
				} else {
					err = c.site.newSwitch().On(t.Context(), "n2", known)
				}
				if (err != nil) != (c.failure != "") || (err != nil && !strings.Contains(err.Error(), c.failure)) {
					t.Errorf("error %v, want %q", err, c.failure)
				}
				if events := strings.Join(c.site.events, ", "); events != c.events || cycled != strings.HasPrefix(events, "off") {
					t.Errorf("events %q and cycled %t, want %q", events, cycled, c.events)
				}
			})
		})
	}
}
