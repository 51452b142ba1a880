package sim

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

const (
	// listingValid is the age in seconds up to which libvirt.Host.Kill accepts a listing.
	listingValid = 30
	osdPort      = 6800
	// longestRetransmit is how long a kernel may need to notice that the network is back.
	longestRetransmit = 8 * time.Second
)

// fencedHost implements access.FencedHost.
type fencedHost struct {
	c    *cloud
	h    *cloudHost
	from *node // whose front-end logs in; nil: the daemon runs on the host
}

// travel takes the time that a script needs to reach the host, or its output to return.
func (f fencedHost) travel(ctx context.Context) error {
	if err := clock.Pause(ctx, f.c.w.between(20*time.Millisecond, 200*time.Millisecond)); err != nil {
		return err
	}
	switch {
	case f.from == nil:
	case f.c.front().n != f.from:
		return errors.New("the container does not run")
	case !f.c.reaches(f.h.n):
		_ = clock.Pause(ctx, noRoute) // it fails either way
		return errors.New("ssh: connection timed out")
	}
	return nil
}

func (f fencedHost) uptime() int { return int((f.c.w.now - f.h.n.bootedAt) / time.Second) }

func (f fencedHost) Addresses(ctx context.Context, _ []netip.Addr) (libvirt.Addresses, error) {
	if err := f.travel(ctx); err != nil {
		return libvirt.Addresses{}, err
	}
	found := libvirt.Addresses{Local: addressesOf(f.h.n)}
	if f.c.w.net.reachesCeph(f.h.n) {
		found.Sources = found.Local[:1]
	}
	return found, nil
}

func (f fencedHost) Copies(ctx context.Context) ([]libvirt.Copy, error) {
	if err := f.travel(ctx); err != nil {
		return nil, err
	}
	if _, err := f.c.askLibvirt(ctx, f.h.n); err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLibvirt, err)
	}
	return f.processes(), f.travel(ctx)
}

var errNoLibvirt = errors.New("list the VMs")

// processes returns the copies on the host. Each has its domain ID as its PID.
func (f fencedHost) processes() []libvirt.Copy {
	var all []libvirt.Copy
	for _, g := range f.c.vms {
		if p := g.copyOn(f.h.n); p != nil {
			all = append(all, libvirt.Copy{VM: g.ID, DomainID: p.id, PID: p.id, Images: slices.Clone(p.disks), HasTPM: g.hasTPM})
		}
	}
	return all
}

func (f fencedHost) Writers(ctx context.Context) (libvirt.Writers, error) {
	if err := f.travel(ctx); err != nil {
		return libvirt.Writers{}, err
	}
	found := libvirt.Writers{Boot: string(f.h.n.life), Uptime: f.uptime()}
	for _, d := range f.h.deployments {
		found.Deployments = append(found.Deployments, d.id)
	}
	if f.c.w.now < f.h.unsentUntil {
		found.UnsentTo = []uint16{osdPort}
	}
	withoutLibvirt := libvirt.Writers{Boot: found.Boot, Uptime: found.Uptime, Copies: f.processes()}
	var err error
	found.Copies, err = f.Copies(ctx)
	if errors.Is(err, errNoLibvirt) {
		return libvirt.Writers{}, &libvirt.IncompleteListing{Writers: withoutLibvirt, Cause: err}
	}
	return found, err
}

// Kill needs no libvirt, as the real script does not.
func (f fencedHost) Kill(ctx context.Context, listed libvirt.Writers) error {
	if err := f.travel(ctx); err != nil {
		return err
	}
	if listed.Boot != string(f.h.n.life) || f.uptime() > listed.Uptime+listingValid {
		return errors.New("the listing is outdated")
	}
	for _, d := range slices.Clone(f.h.deployments) {
		if slices.Contains(listed.Deployments, d.id) {
			f.c.w.note(eventVM, "the deployment of %s is killed on %s", d.g.Name(), f.h.n.name)
			d.exit(false)
		}
	}
	for _, one := range listed.Copies {
		g := f.c.vms[one.VM]
		if p := g.copyOn(f.h.n); p != nil && p.id == one.PID {
			f.c.destroy(g, p)
		}
	}
	return f.travel(ctx)
}

// destroy kills a copy. The process keeps its locks, because Ceph refuses it.
func (c *cloud) destroy(g *simVM, p *vmCopy) {
	w, h := c.w, c.hosts[p.n.id]
	w.note(eventVM, "%s is destroyed on %s", g.Name(), p.n.name)
	c.checkDestroy(g, p)
	g.copies = slices.DeleteFunc(g.copies, func(other *vmCopy) bool { return other == p })
	if !p.hasIOErrors {
		h.unsentUntil = max(h.unsentUntil, w.now+w.between(0, longestRetransmit))
	}
	h.vmsDue = min(h.vmsDue, w.now+noticeDelay)
}

// Announce does nothing, because the switches of the simulator do not learn MAC addresses.
func (fencedHost) Announce(context.Context, []int) error { return nil }
