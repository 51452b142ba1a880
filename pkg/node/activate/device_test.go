package activate

import (
	"errors"
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestDeviceLink: the device link exists before the volume is mounted, and a failed start removes
// it.
func TestDeviceLink(t *testing.T) {
	t.Parallel()
	for _, fails := range []error{nil, errors.New("no")} {
		s := newStage(t)
		to := func() string {
			device, _ := os.Readlink(release.DeviceLink(s.plan.Run, "one"))
			return device
		}
		s.before["mount"] = func() {
			if got := to(); got != "/dev/loop7" {
				t.Errorf("at the mount the link leads to %q", got)
			}
		}
		s.failAt["mount"] = fails
		failure := s.run()
		if got := to(); (failure == nil) != (fails == nil) || (got == "/dev/loop7") != (fails == nil) {
			t.Errorf("after a start that ends with %v the link leads to %q", failure, got)
		}
	}
}
