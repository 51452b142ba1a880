package power

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestOrderlyShutdownNamesTheLock(t *testing.T) {
	for _, c := range []struct {
		locked       []int
		action, want string
	}{
		{nil, opennebula.CutOff, "2 are left, such as VM 4"},
		{[]int{11}, opennebula.CutOff, "2 are left, such as VM 11: it is locked, so OpenNebula refuses to shut it down without `onevm unlock 11`"},
		{[]int{11}, opennebula.Start, "2 are left, such as VM 11: it is locked, so OpenNebula refuses to start it without `onevm unlock 11`"},
	} {
		if got := unswitchedText([]int{4, 11}, c.locked, c.action); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
