package fence

import (
	"context"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
)

// observedDevice is always on, and calls itself at each reading.
type observedDevice func(context.Context)

func (observedDevice) String() string                     { return "device" }
func (observedDevice) Switch(context.Context, bool) error { return nil }

func (d observedDevice) IsOn(ctx context.Context) (bool, error) {
	d(ctx)
	return true, nil
}

func TestCheckEndsTheSessionOfTheBMCBeforeTheNextLevel(t *testing.T) {
	type sessionKey struct{}
	var steps []any
	device := observedDevice(func(ctx context.Context) { steps = append(steps, ctx.Value(sessionKey{})) })
	session := func(ctx context.Context) (context.Context, func()) {
		return context.WithValue(ctx, sessionKey{}, "in session"), func() { steps = append(steps, "end") }
	}
	c := newChain("", boottime.Now)
	c.levels = []*deviceLevel{{devices: []Device{device}, session: session}, {devices: []Device{device}}}
	if _, err := c.Check(t.Context()); err != nil || !slices.Equal(steps, []any{"in session", "end", nil}) {
		t.Errorf("%v, %v", steps, err)
	}
}
