package opennebula

import (
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// StartRequests contains a row for each front-end, with the newest `keepone vm start` of each VM. The node that gets the command
// adds the request, and the holder carries it out and enters the result. So a request outlasts a failover.
var StartRequests = table.Table[map[int]StartRequest]{Name: "start-requests"}

// StartRequestTimeout is how long a request is open, so that it can't start a VM when nobody expects that any more.
const StartRequestTimeout = 5 * time.Minute

// StartRequest asks for one start of a VM.
type StartRequest struct {
	Host   string `json:",omitempty"` // in OpenNebula or in the cluster document. Without one keepone chooses
	By     string
	At     core.Time
	Result *StartResult `json:",omitempty"` // nil until the holder has finished
}

// StartResult is what has become of a StartRequest.
type StartResult struct {
	Name    string `json:",omitempty"` // of the VM
	RunsOn  string `json:",omitempty"` // empty if the VM does not run
	Started bool   `json:",omitempty"` // otherwise it was running already
	Refusal string `json:",omitempty"` // why it does not run
}

// OpenStartRequests returns the requests of a front-end that the holder has to carry out. A rollback or restore voids those
// that came before it, because their VM may be another one since.
func OpenStartRequests(s *core.State, service core.ServiceName, now core.Time) map[int]StartRequest {
	row, _ := StartRequests.Get(s, string(service))
	maps.DeleteFunc(row.Value, func(_ int, r StartRequest) bool {
		return r.Result != nil || now.Sub(r.At) > StartRequestTimeout || r.At < s.Services[service].TurnedBack.At
	})
	return row.Value
}
