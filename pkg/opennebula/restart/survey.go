package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/internal/power"
)

// survey is what one pass knows of OpenNebula and of its hosts.
type survey struct {
	now     time.Time // by the clock of this node, which is that of OpenNebula
	at      core.Time // the same moment
	started time.Time // of the front-end. Operations that began before have lost their driver
	hosts   []*host
	vms     []oned.VM
	details map[int]oned.Details
	shared  map[int]bool // datastores that every host can use
	rules   map[int]oned.Rules
	asked   bool // the hosts have been asked for their VMs
}

// host is a host of OpenNebula.
type host struct {
	oned.Offer
	machine power.Machine // without a name, keepone receives no heartbeats of it
	answer
	noLogin bool // the front-end can't ask its libvirt over SSH, so OpenNebula's drivers would fail there
}

// answer is what a hypervisor has said.
type answer struct {
	at      time.Time
	domains libvirt.Domains // nil: no answer
	failure string
}

// isUp reports whether the host runs. Of a host without heartbeats only OpenNebula knows that.
func (h *host) isUp() bool {
	return h.machine.State == power.Up || h.machine.Name == "" && (h.State == oned.HostMonitored || h.State == oned.HostDisabled)
}

func (h *host) isOff() bool { return h.machine.State == power.Off }

// hasLibvirt reports whether keepone can ask the host for its VMs. It leaves other hosts to the host hook.
func (h *host) hasLibvirt() bool {
	return !slices.Contains([]string{"lxc", "lxd", "firecracker", "vcenter"}, h.Driver)
}

// wall returns the wall clock at a cluster time.
func (s *survey) wall(t core.Time) time.Time { return s.now.Add(-s.at.Sub(t)) }

// host returns an empty host if OpenNebula has none with the ID.
func (s *survey) host(id int) *host {
	if at := slices.IndexFunc(s.hosts, func(h *host) bool { return h.ID == id }); at >= 0 {
		return s.hosts[at]
	}
	return &host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: fmt.Sprintf("host %d", id)}}}
}

// hostOf returns the host that is the machine, or nil.
func (s *survey) hostOf(name core.NodeName) *host {
	if at := slices.IndexFunc(s.hosts, func(h *host) bool { return h.machine.Name == name && h.hasLibvirt() }); at >= 0 {
		return s.hosts[at]
	}
	return nil
}

// read reads OpenNebula's hosts and the short list of its VMs.
func (r *Restarter) read(ctx context.Context, state *core.State, machines []power.Machine) (*survey, error) {
	s := &survey{now: clock.Now(ctx), at: r.Cluster.Now(), started: r.started, details: map[int]oned.Details{}}
	offers, err := r.Cloud.Offers(ctx)
	if err != nil {
		return nil, err
	}
	named := map[core.NodeName]int{}
	for _, o := range offers {
		name, _ := state.Spec.MachineOf(o.Name)
		named[name]++
	}
	for _, o := range offers {
		h := &host{Offer: o}
		// I3: if two hosts have the name of one machine, its proof says nothing about either.
		if name, known := state.Spec.MachineOf(o.Name); known && named[name] == 1 {
			if at := slices.IndexFunc(machines, func(m power.Machine) bool { return m.Name == name }); at >= 0 {
				h.machine = machines[at]
			}
		}
		s.hosts = append(s.hosts, h)
	}
	s.vms, err = r.Cloud.VMs(ctx)
	return s, err
}

// readDetails reads the VMs for which wanted is true, and what their placement depends on.
func (r *Restarter) readDetails(ctx context.Context, s *survey, wanted func(oned.VM) bool) (err error) {
	for _, vm := range s.vms {
		if !wanted(vm) {
			continue
		}
		// An error ends the pass, also for a VM that was just deleted: no decision rests on a part of them.
		if s.details[vm.ID], err = r.Cloud.Details(ctx, vm.ID); err != nil {
			return err
		}
	}
	if len(s.details) == 0 {
		return nil
	}
	if s.shared, err = r.Cloud.SharedDatastores(ctx); err != nil {
		return err
	}
	s.rules, err = r.Cloud.GroupRules(ctx)
	return err
}

const (
	// askLimit bounds the question to one hypervisor. A host that does not answer gets no VM in this pass.
	askLimit = 4 * time.Second
	// answerValid is how long the answer of a host is used again, unless a VM that is to start is there.
	answerValid = 5 * time.Second
	// askedAtOnce hosts are asked at the same time.
	askedAtOnce = 32
)

// ask asks all hosts that are up which VMs they run. Those in fresh are asked in any case, so that their answer is
// newer than OpenNebula's state of their VMs.
func (r *Restarter) ask(ctx context.Context, s *survey, fresh map[int]bool) {
	due := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool {
		if !h.isUp() || !h.hasLibvirt() {
			delete(r.asked, h.ID)
			return true
		}
		if h.answer = r.asked[h.ID]; !fresh[h.ID] && !h.at.IsZero() && s.now.Sub(h.at) < answerValid {
			return true
		}
		return false
	})
	for some := range slices.Chunk(due, askedAtOnce) {
		var asking clock.Group
		for _, h := range some {
			asking.Go(ctx, func(ctx context.Context) { h.answer = r.askHost(ctx, h) })
		}
		asking.Wait()
	}
	for _, h := range due {
		r.asked[h.ID] = h.answer
	}
	s.asked = true
}

const (
	// loginLimit bounds the test of a login. loginValid is how long its result is used.
	loginLimit = 2 * time.Second
	loginValid = 20 * time.Second
)

// loginTest is the result of a login from the front-end.
type loginTest struct {
	at     time.Time
	failed bool
}

// testLogins finds the nodes that answer keepone and not the front-end, such as one whose sshd has not started yet.
// Other hosts are asked by a login anyway.
func (r *Restarter) testLogins(ctx context.Context, s *survey) {
	tests := make([]loginTest, len(s.hosts))
	var testing clock.Group
	for i, h := range s.hosts {
		if tests[i] = r.tested[h.ID]; !h.machine.IsNode || !h.isUp() || h.State != oned.HostMonitored || s.now.Sub(tests[i].at) < loginValid {
			continue
		}
		testing.Go(ctx, func(ctx context.Context) {
			ctx, cancel := clock.WithTimeout(ctx, loginLimit)
			defer cancel()
			_, err := r.Machines.Domains(ctx, "", h.Name)
			tests[i] = loginTest{at: clock.Now(ctx), failed: err != nil}
		})
	}
	testing.Wait()
	for i, h := range s.hosts {
		r.tested[h.ID], h.noLogin = tests[i], tests[i].failed
	}
}

func (r *Restarter) askHost(ctx context.Context, h *host) answer {
	ctx, cancel := clock.WithTimeout(ctx, askLimit)
	defer cancel()
	var node core.NodeName
	if h.machine.IsNode {
		node = h.machine.Name
	}
	domains, err := r.Machines.Domains(ctx, node, h.Name)
	switch {
	case err == nil && domains == nil:
		domains = libvirt.Domains{}
	case err != nil && (ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)):
		return answer{at: clock.Now(ctx), failure: fmt.Sprintf("no answer for %s", askLimit)}
	case err != nil:
		return answer{at: clock.Now(ctx), failure: core.Truncate(err.Error(), maxReason)}
	}
	return answer{at: clock.Now(ctx), domains: domains}
}

// maxReason limits a text of another program in a reason.
const maxReason = 160
