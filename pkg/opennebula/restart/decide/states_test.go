package decide

import (
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// stateNumbers returns STATE and LCM_STATE for a name.
func stateNumbers(name string) (state, lcm int) {
	for number := range 100 {
		if oned.StateName(oned.StateActive, number) == name {
			return oned.StateActive, number
		}
		if oned.StateName(number, 0) == name {
			return number, 0
		}
	}
	panic("there is no state " + name)
}
