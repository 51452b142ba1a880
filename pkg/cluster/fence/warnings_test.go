package fence

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// hypervisor is a device with an agent that has a warning.
type hypervisor struct {
	outlet
	maySuspend bool
	prepared   int
}

func (h *hypervisor) Prepare(context.Context) { h.prepared++ }
func (h *hypervisor) MayBeSuspended() bool    { return h.maySuspend }

func (h *hypervisor) Warnings() []core.DeviceWarning {
	return []core.DeviceWarning{{Text: "it is slow", Next: "replace it"}}
}

func TestOffThatMayBeSuspendedIsNoProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vm := &hypervisor{outlet: outlet{off: true}, maySuspend: true}
		devices := OpenLevels("", bubbleNow, Level{Devices: []Device{vm}})
		ground := &recorder{permitted: true}
		Power(within(t, time.Minute), Order{Gap: time.Second}, devices, ground)
		if last := ground.last(); last.proof != nil || last.stage != ended || last.note != ErrMayBeSuspended.Error() || vm.orders > 0 {
			t.Errorf("%+v after %d orders", last, vm.orders)
		}
		if err := PowerOn(within(t, time.Minute), devices, ""); err != nil || vm.off {
			t.Errorf("the machine is not switched on: %v", err)
		}
	})
}

func TestCheckFindsWarnings(t *testing.T) {
	first, second := &hypervisor{}, &hypervisor{}
	reader := NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) {
		return OpenLevels("", bubbleNow, Level{Devices: []Device{first, second}}), nil
	})
	reader.Update([]core.NodeSpec{{Name: "n", BMC: &core.BMCSpec{}}})
	if err := reader.Ready(t.Context(), "n", unheard{}); err != nil {
		t.Fatal(err)
	}
	if got := reader.Identities()["n"].Warning; got != (core.DeviceWarning{Text: "it is slow", Next: "replace it"}) || second.prepared != 1 {
		t.Errorf("the warning is %+v, and the device was prepared %d times", got, second.prepared)
	}
}

// While the BMC is dead, outlets that came on long ago say nothing about the machine. A later level that knows the
// machine's state always does.
func TestWhatALaterLevelShows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		devices, bmc, left, right := server(rightGUID)
		reader := NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) { return devices, nil })
		reader.Know(unheard{})
		reader.Update([]core.NodeSpec{{Name: "n", BMC: &core.BMCSpec{}}})
		bmc.dead = true
		for _, step := range []struct {
			name         string
			after        time.Duration
			off, outlets bool
			want         error
		}{
			{name: "off", off: true, outlets: true},
			{name: "on", after: time.Hour, outlets: true},
			{name: "at the next check", after: time.Minute, outlets: true},
			{name: "later", after: powerOnEvidenceTime, outlets: true, want: ErrSupplyOnly},
			{name: "a hypervisor"},
		} {
			time.Sleep(step.after)
			left.off, right.off, devices.levels[1].outlets = step.off, step.off, step.outlets
			if _, err := reader.IsOff(t.Context(), "n"); !errors.Is(err, step.want) {
				t.Errorf("%s: %v, want %v", step.name, err, step.want)
			}
		}
	})
}
