package hoststate

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// IsDownEvent reports whether an event of the history shows that everything on its machine had stopped: the machine
// was proven off as a whole, or has booted.
func IsDownEvent(e core.Event) bool {
	hasBooted := e.Kind == core.EventNode && history.Decode(e).What == history.NodeBooted
	isProvenOff := e.Kind == core.EventFence && e.Proof.Scope() == core.ScopeNode
	return hasBooted || isProvenOff
}
