package sim

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

const (
	threshold      = 3 // migration-threshold, from restart.failures of the cluster document
	failureTimeout = 5 * time.Minute
	sticky         = 1000
)

// action is an operation of a resource, or a fence if it has no verb.
type action struct {
	node     *node
	service  core.ServiceName
	resource string
	verb     ocf.Verb
}

// scheduler models Pacemaker's scheduler. It uses only what the DC knows.
type scheduler struct {
	w       *World
	conf    *conf
	here    []*node // members whose Pacemaker runs
	quorate bool
	members map[core.NodeName]*member
	attrs   map[core.NodeName]map[string]string
	out     []action
	fencing bool // a node must be fenced before anything starts
	blind   bool // a resource must be probed on all nodes before anything starts
}

func (s *scheduler) do(n *node, svc core.ServiceName, resource string, verb ocf.Verb) {
	s.out = append(s.out, action{n, svc, resource, verb})
}

// next returns the actions that can run now.
func (s *scheduler) next() []action {
	for _, n := range s.w.nodes {
		if m := s.members[n.name]; s.mayFence() && (m.expected && !slices.Contains(s.here, n) || m.dirty) {
			s.fencing = true
			s.do(n, "", "", "")
		}
	}
	for _, n := range s.here {
		for _, id := range s.w.resources() {
			if s.at(n, id).role == unknown {
				s.blind = true
				s.do(n, s.w.serviceOf(id), id, ocf.Monitor)
			}
		}
	}
	if s.conf.maintenance {
		return s.out
	}
	s.controllers()
	for i := range s.w.shape.Services {
		svc := service(i)
		switch {
		case s.conf.unmanaged[svc]:
		case s.w.shape.One:
			s.one(svc)
		default:
			s.promotable(svc)
		}
	}
	return s.out
}

// mayFence is false in maintenance-mode, because Pacemaker fences only if it manages a resource.
func (s *scheduler) mayFence() bool { return s.quorate && !s.conf.maintenance }

func (s *scheduler) mayStart() bool { return s.quorate && !s.fencing && !s.blind }

func (s *scheduler) at(n *node, id string) place { return s.members[n.name].at[id] }

// usable returns whether resources may run on the node.
func (s *scheduler) usable(n *node) bool {
	isFrozen := !s.quorate && s.w.shape.SpareVMs
	isLeaving := s.conf.standby[n.name] || (n.pcmk != nil && n.pcmk.shutsDown)
	return (s.quorate || isFrozen) && slices.Contains(s.here, n) && !isLeaving && !s.members[n.name].dirty
}

// controllers starts and stops the controllers. Pacemaker ignores what the setup has on-fail=ignore
// for. A failed probe is no such operation: Pacemaker recovers the resource by a stop and a start,
// as crm_simulate shows.
func (s *scheduler) controllers() {
	for _, n := range s.here {
		is := s.at(n, controllerID)
		want := s.usable(n) && !s.conf.stopped[controllerID]
		switch {
		case want && is.role == stopped && s.quorate && !s.blind:
			s.do(n, "", controllerID, ocf.Start)
		case is.failed || !want && is.role == started:
			s.do(n, "", controllerID, ocf.Stop)
		}
	}
}

// eligible returns whether the location rule of the service allows the node.
func (s *scheduler) eligible(n *node, svc core.ServiceName) bool {
	v, err := strconv.Atoi(s.attrs[n.name][core.ElectionAttribute(svc)])
	return err == nil && v >= 1
}

// worn returns whether one of the resources has failed on the node too often.
func (s *scheduler) worn(n *node, ids ...string) bool {
	return slices.ContainsFunc(ids, func(id string) bool {
		p := s.at(n, id)
		return p.fails >= threshold && s.w.now-p.last < failureTimeout
	})
}

// choose returns the node with the best score; nil: no node may have the service.
func (s *scheduler) choose(svc core.ServiceName, may func(*node) bool, score func(*node) (int, bool)) *node {
	var best *node
	most := 0
	for _, n := range s.here {
		v, ok := score(n)
		if !ok || !may(n) {
			continue
		}
		if s.conf.moves[svc] == n.name {
			v += 1 << 30
		}
		if best == nil || v > most {
			best, most = n, v
		}
	}
	return best
}

// promotable schedules a volume that is promoted on one node, with a group of its mount and
// container there.
func (s *scheduler) promotable(svc core.ServiceName) {
	vol, mnt, box := volumeOf(svc), mountOf(svc), containerOf(svc)
	may := func(n *node) bool { return s.usable(n) && s.eligible(n, svc) && !s.worn(n, vol) }
	to := s.choose(svc, func(n *node) bool { return may(n) && !s.worn(n, mnt, box) && !s.conf.stopped[vol] }, func(n *node) (int, bool) {
		v, err := strconv.Atoi(s.attrs[n.name]["master-"+vol])
		for _, id := range []string{mnt, box} {
			if s.at(n, id).role == started {
				v += sticky
			}
		}
		if s.at(n, vol).role == promoted {
			v += sticky
		}
		return v, err == nil
	})
	elsewhere := slices.ContainsFunc(s.here, func(n *node) bool {
		return n != to && (s.at(n, vol).role == promoted || s.at(n, mnt).role > stopped || s.at(n, box).role > stopped)
	})
	for _, n := range s.here {
		s.volume(svc, n, n == to, may(n) && !s.conf.stopped[vol], elsewhere)
	}
}

// volume schedules the next step of a promotable service on one node.
func (s *scheduler) volume(svc core.ServiceName, n *node, to, may, elsewhere bool) {
	vol, mnt, box := s.at(n, volumeOf(svc)), s.at(n, mountOf(svc)), s.at(n, containerOf(svc))
	stands := to && vol.role == promoted && !vol.failed
	group := stands && !s.conf.stopped[containerOf(svc)]
	starts := s.mayStart()
	switch {
	case (box.role == started && (!group || mnt.role != started || mnt.failed)) || box.failed:
		s.do(n, svc, containerOf(svc), ocf.Stop)
	case (mnt.role == started && !stands) || mnt.failed:
		s.do(n, svc, mountOf(svc), ocf.Stop)
	case vol.role == promoted && !stands:
		s.do(n, svc, volumeOf(svc), ocf.Demote)
	case vol.failed || vol.role == started && !may:
		s.do(n, svc, volumeOf(svc), ocf.Stop)
	case !starts:
	case vol.role == stopped && may:
		s.do(n, svc, volumeOf(svc), ocf.Start)
	case vol.role == started && to && !elsewhere:
		s.do(n, svc, volumeOf(svc), ocf.Promote)
	case stands && mnt.role == stopped:
		s.do(n, svc, mountOf(svc), ocf.Start)
	case group && mnt.role == started && box.role == stopped:
		s.do(n, svc, containerOf(svc), ocf.Start)
	}
}

// one schedules a service that is a single resource.
func (s *scheduler) one(svc core.ServiceName) {
	id := containerOf(svc)
	load := func(n *node) (count int) {
		for i := range s.w.shape.Services {
			if s.at(n, containerOf(service(i))).role == started {
				count++
			}
		}
		return count
	}
	may := func(n *node) bool { return s.usable(n) && s.eligible(n, svc) && !s.worn(n, id) && !s.conf.stopped[id] }
	to := s.choose(svc, may, func(n *node) (int, bool) {
		if s.at(n, id).role == started {
			return sticky, true
		}
		return -load(n), true
	})
	active := slices.Clone(s.here)
	active = slices.DeleteFunc(active, func(n *node) bool { return s.at(n, id).role < started && !s.at(n, id).failed })
	for _, n := range active {
		if n != to || s.at(n, id).failed || len(active) > 1 {
			s.do(n, svc, id, ocf.Stop)
		}
	}
	if to != nil && len(active) == 0 && s.mayStart() {
		s.do(to, svc, id, ocf.Start)
	}
}

// learn returns the state of a resource after the result of an operation.
func (p place) learn(verb ocf.Verb, probe bool, code ocf.Code, now time.Duration) place {
	was := p
	switch code {
	case ocf.Success:
		p.role, p.failed = cmp.Or(map[ocf.Verb]role{ocf.Stop: stopped, ocf.Promote: promoted}[verb], started), verb == ocf.Monitor && was.role == promoted && !probe
	case ocf.NotRunning:
		p.role, p.failed = stopped, false
	case ocf.RunningPromoted:
		p.role, p.failed = promoted, was.role == started && !probe
	case ocf.FailedPromoted:
		p.role, p.failed = promoted, true
	default:
		p.role, p.failed = max(p.role, started), true
		switch verb {
		case ocf.Promote:
			p.role = promoted
		case ocf.Demote:
			p.role = started
		}
	}
	if lost := code == ocf.NotRunning && was.role > stopped; !probe && (p.failed || lost) {
		p.fails++
		if now-was.last > failureTimeout {
			p.fails = 1
		}
		if code == ocf.ErrInstalled || verb == ocf.Start { // one is enough: start-failure-is-fatal
			p.fails = threshold
		}
		p.last = now
	}
	return p
}

func (w *World) serviceOf(resource string) core.ServiceName {
	for i := range w.shape.Services {
		if s := service(i); resource == volumeOf(s) || resource == mountOf(s) || resource == containerOf(s) {
			return s
		}
	}
	return ""
}
