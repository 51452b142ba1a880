package fence

import (
	"context"
	"time"
)

// Course is the former name of AttemptState.
//
// Deprecated: Use AttemptState.
type Course = AttemptState

// NewCourse is the former name of NewAttemptState.
//
// Deprecated: Use NewAttemptState.
func NewCourse(order Order, bmc, storage bool, now time.Time) *AttemptState {
	return NewAttemptState(order, bmc, storage, now)
}

// Ground is the former name of Coordinator.
//
// Deprecated: Use Coordinator.
type Ground = Coordinator

// Booked is the former name of WithPowerOffCheck.
//
// Deprecated: Use WithPowerOffCheck.
func Booked(bmc BMC, check func(context.Context) error) BMC { return WithPowerOffCheck(bmc, check) }

// CallLimit is the former name of CallTimeout.
//
// Deprecated: Use CallTimeout.
const CallLimit = CallTimeout

// DefaultLimit is the former name of DefaultTimeout.
//
// Deprecated: Use DefaultTimeout.
const DefaultLimit = DefaultTimeout

// ProposeLimit is the former name of ProposeTimeout.
//
// Deprecated: Use ProposeTimeout.
const ProposeLimit = ProposeTimeout
