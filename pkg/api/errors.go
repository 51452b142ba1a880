package api

import "errors"

// ErrInProgress means that a request or a step did not finish in time, and continues.
var ErrInProgress = errors.New("still running")
