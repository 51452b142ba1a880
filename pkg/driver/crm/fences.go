package crm

import (
	"slices"
	"strings"
)

// controllerClient begins the client's name in the fences that Pacemaker's scheduler has decided on.
const controllerClient = "pacemaker-controld"

// IsFenceDemanded reports whether an administrator or another program, such as DLM, waits for the fence of a node.
func (s Status) IsFenceDemanded(node string) bool {
	return slices.ContainsFunc(s.Fencing, func(e FenceEvent) bool {
		isByOther := e.Client != "" && !strings.HasPrefix(e.Client, controllerClient)
		return e.Target == node && e.Status == "pending" && isByOther
	})
}
