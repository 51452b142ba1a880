package pacemaker

import (
	"strconv"
	"time"
)

// A holder that has lost its leader gives a paused service up only if other nodes have a leader. Their node attributes show
// that, because a node without a leader withdraws them. keeponed applies this rule, and the container's monitor does while
// keeponed is dead.

// IsolatedAfter is how long another node must have been eligible. It races the withdrawal of the attributes of a node without
// a leader. That is slowest if its keeponed is dead, when it takes the interval of the controller's monitor and that
// monitor's wait for a restart.
const IsolatedAfter = 20 * time.Second

// ShowsEligible reports whether the value of a node's attribute for a service lets that node run the service.
func ShowsEligible(value string) bool {
	score, err := strconv.Atoi(value)
	return err == nil && score > 0
}
