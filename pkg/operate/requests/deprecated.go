package requests

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Deprecated: Use EventTimeout, CallTimeout and SettleTimeout.
const (
	EventLimit  = EventTimeout
	CallLimit   = CallTimeout
	SettleLimit = SettleTimeout
)

// Attend is the former name of CancelWithCaller.
//
// Deprecated: Use CancelWithCaller.
func Attend(ctx context.Context) (attended context.Context, end func()) { return CancelWithCaller(ctx) }

// AskAttended is the former name of AskCancellable.
//
// Deprecated: Use AskCancellable.
func AskAttended[Out any](ctx context.Context, s *Server, c Caller, node core.NodeName, method string, in any, send func(any) error) (Out, error) {
	return AskCancellable[Out](ctx, s, c, node, method, in, send)
}
