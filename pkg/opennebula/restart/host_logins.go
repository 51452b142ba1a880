package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file keeps a host that is back disabled until its logins work in all directions. A machine that replaces a dead one has
// another SSH host key, and every deployment and migration to it would fail.

const (
	// loginsAgain is the pause between two checks of a host that refuses a login, and sshdAgain for one whose sshd may be starting.
	loginsAgain = 10 * time.Second
	sshdAgain   = time.Second
	// maxNamedLogins limits the row of the loss.
	maxNamedLogins = 4
)

// loginCheck is the newest check of a host's logins.
type loginCheck struct {
	down    core.Time // the boot that it belongs to
	began   time.Time
	running chan []logins.Fault // nil if no check runs
	isDone  bool
	faults  []logins.Fault
}

// hasAllLogins reports whether the logins of a host have passed a check since its boot. If not, it starts the next check in the
// background, and records in the loss what is missing.
func (k *hostKeeper) hasAllLogins(s *decide.Inventory, l *loss) bool {
	check := k.loginChecks[l.host.ID]
	if check == nil || check.down != l.Down {
		check = &loginCheck{down: l.Down}
		k.loginChecks[l.host.ID] = check
	}
	select {
	case check.faults = <-check.running:
		check.running, check.isDone = nil, true
	default:
	}
	if check.isDone && len(check.faults) == 0 {
		return true
	}
	pause := sshdAgain
	if len(check.faults) > 0 && (ssh.IsRefusal(check.faults[0].Cause) || s.At.Sub(l.Down) >= bootTime) {
		pause = loginsAgain
		l.Obstacle, l.Advice = describeLogins(l.host, check.faults)
	}
	if check.running == nil && s.Now.Sub(check.began) >= pause {
		result := make(chan []logins.Fault, 1)
		name, peers := l.host.Name, peersInUse(s, l.host)
		check.running, check.began = result, s.Now
		k.querying.Go(k.running, func(ctx context.Context) { result <- k.Machines.CheckLogins(ctx, name, peers) })
	}
	return false
}

// peersInUse returns the names of the hosts with which a host may exchange VMs.
func peersInUse(s *decide.Inventory, h *decide.Host) []string {
	var names []string
	for _, other := range s.Hosts {
		if other.IsPeerOf(h) && other.IsUp() && other.State == oned.HostMonitored {
			names = append(names, other.Name)
		}
	}
	return names
}

func describeLogins(h *decide.Host, faults []logins.Fault) (obstacle, advice string) {
	var texts, steps []string
	for _, fault := range faults[:min(len(faults), maxNamedLogins)] {
		texts = append(texts, core.Truncate(fault.Text(), decide.MaxReason))
		if step := fault.Advice(); !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	if more := len(faults) - len(texts); more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("%s is back, but gets no VMs, because %s", h.Name, strings.Join(texts, "; ")), strings.Join(steps, ". ") + ". keepone then enables the host"
}
