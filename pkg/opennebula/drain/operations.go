package drain

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file makes a planned move of the front-end wait for OpenNebula's operations, whose drivers stop with the front-end.

const workListOperations = "opennebula-list-operations"

const (
	// operationsWait is enough for a deployment or a migration on Ceph. With the last reading it stays below the timeout of a
	// roll's request.
	operationsWait  = 20 * time.Second
	operationsEvery = 500 * time.Millisecond
	maxOperations   = 5 // that a message names
	maxVMName       = 40
)

// operations describes the VMs for which OpenNebula waits for a driver.
type operations struct {
	Count int
	First []string `json:",omitempty"` // such as "web (PROLOG)"
}

func (o operations) String() string {
	text := strings.Join(o.First, ", ")
	if more := o.Count - len(o.First); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if o.Count == 1 {
		return "OpenNebula's operation on VM " + text
	}
	return "OpenNebula's operations on the VMs " + text
}

// awaitOperations implements requests.Server.Quiesce. A front-end that does not respond is moved at once, because that may be
// the reason for the move.
func (s *Server) awaitOperations(ctx context.Context, service core.ServiceName, say func(string)) requests.Quiesced {
	var result requests.Quiesced
	holder := s.RunningFrontEnds()[service]
	if holder == "" {
		return result
	}
	var found operations
	for began := clock.Now(ctx); s.RunningFrontEnds()[service] == holder; {
		asked := clock.Now(ctx)
		now, err := s.listOperations(ctx, service, holder)
		if err != nil {
			break
		}
		found = now
		pause := max(operationsEvery, clock.Since(ctx, asked))
		if found.Count == 0 || clock.Since(ctx, began)+pause > operationsWait {
			break
		}
		say(fmt.Sprintf("waiting up to %s for %s", terminal.Duration(operationsWait.Seconds()), found))
		result.HasWaited = true
		if clock.Pause(ctx, pause) != nil {
			break
		}
	}
	if found.Count > 0 {
		result.Interrupted = fmt.Sprintf("The move may have interrupted %s: `keepone opennebula reconcile %s` shows the repair", found, service)
	}
	return result
}

func (s *Server) listOperations(ctx context.Context, service core.ServiceName, holder core.NodeName) (operations, error) {
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	defer cancel()
	return requests.Ask[operations](ctx, s.Server, requests.Caller{Name: "keepone"}, holder, workListOperations, service, func(string) {})
}

func (s *Server) listOperationsHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) (operations, error) {
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	defer cancel()
	var found operations
	client, err := s.Client(service)
	if err != nil {
		return found, err
	}
	vms, err := client.VMs(ctx)
	if err != nil {
		return found, access.Unanswered(service, err)
	}
	for _, vm := range vms {
		state := vmstate.OfListed(vm)
		if !state.HasDriver() {
			continue
		}
		found.Count++
		if found.Count <= maxOperations {
			name := strings.ReplaceAll(terminal.Printable(core.Truncate(vm.Name, maxVMName)), "`", "'")
			found.First = append(found.First, fmt.Sprintf("%s (%s)", name, state.Name))
		}
	}
	return found, nil
}
