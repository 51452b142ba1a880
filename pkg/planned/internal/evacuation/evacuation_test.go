package evacuation

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestRollNamesTheStuckVM(t *testing.T) {
	waits, stuck := opennebula.GuestLeft{Name: "web"}, opennebula.GuestLeft{Name: "db", Reason: "No host has enough memory."}
	for want, left := range map[string][]opennebula.GuestLeft{
		"1 is left, web":          {waits},
		"2 are left, such as web": {waits, waits},
		"2 are left, such as db: No host has enough memory": {waits, stuck},
	} {
		if got := guestsLeftText(left); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
