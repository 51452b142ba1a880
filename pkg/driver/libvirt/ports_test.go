package libvirt

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

func TestPortsAreThoseOnTheHost(t *testing.T) {
	const domain = `<domain type='kvm' id='3'><devices><disk><target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><source bridge='br0'/><target dev='one-7-0'/></interface><interface type='user'/></devices></domain>`
	h := Host{Run: func(context.Context, ...string) ([]byte, error) { return []byte(domain), nil }}
	if ports, err := h.Ports(t.Context(), Copy{DomainID: 3}); err != nil || !slices.Equal(ports, []string{"one-7-0"}) {
		t.Errorf("found %v, %v", ports, err)
	}
}

func TestOnlyATimeoutIsCephsSilence(t *testing.T) {
	const denied = 13
	for code, want := range map[int]bool{exitTimedOut: true, denied: false, NotFound: false} {
		h := Host{Run: func(context.Context, ...string) ([]byte, error) { return nil, &program.Error{Code: code} }}
		if _, err := h.IsRefusedByCeph(t.Context(), CephLogin{}); err == nil || errors.Is(err, ErrCephSilent) != want {
			t.Errorf("exit code %d: %v", code, err)
		}
	}
}
