package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// watchedHost runs VMs whose only image is named after its Ceph cluster.
type watchedHost struct {
	refusals  int // how often the cluster "ours" still refuses the host
	destroyed []int
}

func (*watchedHost) Writers(context.Context) (libvirt.Writers, error) {
	return libvirt.Writers{Copies: []libvirt.Copy{
		{VM: 1, Images: []string{"ours"}},
		{VM: 2, Images: []string{"ours"}, HasTPM: true},
		{VM: 3, Images: []string{"another"}},
		{VM: 4, Images: []string{"unreachable"}},
		{VM: 5},
	}}, nil
}

func (*watchedHost) CephLogins(_ context.Context, c libvirt.Copy) ([]libvirt.CephLogin, error) {
	return []libvirt.CephLogin{{Monitors: c.Images[0]}, {Monitors: c.Images[0]}}, nil
}

func (h *watchedHost) IsRefusedByCeph(_ context.Context, login libvirt.CephLogin) (bool, error) {
	switch login.Monitors {
	case "ours":
		h.refusals--
		return h.refusals >= 0, nil
	case "unreachable":
		return false, errors.New("timeout")
	}
	return false, nil
}

func (h *watchedHost) Kill(_ context.Context, w libvirt.Writers) error {
	for _, c := range w.Copies {
		h.destroyed = append(h.destroyed, c.VM)
	}
	return nil
}

func TestWatchDestroysOnlyRefusedVMs(t *testing.T) {
	for name, c := range map[string]struct {
		refusals int
		want     []int
	}{
		"the host is not blocked":           {0, nil},
		"it is released during the listing": {1, nil},
		"it is blocked":                     {2, []int{1}},
	} {
		host := &watchedHost{refusals: c.refusals}
		watch := cephWatch{host: host, log: io.Discard}
		err := watch.check(t.Context())
		if !slices.Equal(host.destroyed, c.want) {
			t.Errorf("%s: destroyed %v, %v", name, host.destroyed, err)
		}
	}
}

type hostWithoutLibvirt struct{ *watchedHost }

func (h hostWithoutLibvirt) Writers(ctx context.Context) (libvirt.Writers, error) {
	processes, _ := h.watchedHost.Writers(ctx)
	return libvirt.Writers{}, &libvirt.IncompleteListing{Writers: processes, Cause: errors.New("timeout")}
}

func TestWatchDestroysVMsWhileLibvirtHangs(t *testing.T) {
	host := &watchedHost{}
	watch := cephWatch{host: host, log: io.Discard}
	_ = watch.check(t.Context())
	host.refusals = 2
	watch.host = hostWithoutLibvirt{host}
	if err := watch.check(t.Context()); !slices.Equal(host.destroyed, []int{1}) {
		t.Errorf("destroyed %v, %v", host.destroyed, err)
	}
}

// forgetfulHost has a libvirt that knows none of the VMs any more.
type forgetfulHost struct{ *watchedHost }

func (h forgetfulHost) Writers(ctx context.Context) (libvirt.Writers, error) {
	writers, err := h.watchedHost.Writers(ctx)
	for i := range writers.Copies {
		writers.Copies[i].IsForgotten = true
	}
	return writers, err
}

func (forgetfulHost) CephLogins(context.Context, libvirt.Copy) ([]libvirt.CephLogin, error) {
	return nil, errors.New("failed to get domain")
}

func TestWatchDestroysVMsThatLibvirtHasForgotten(t *testing.T) {
	host := &watchedHost{}
	watch := cephWatch{host: host, log: io.Discard}
	_ = watch.check(t.Context())
	host.refusals = 2
	watch.host = forgetfulHost{host}
	if err := watch.check(t.Context()); !slices.Equal(host.destroyed, []int{1}) {
		t.Errorf("destroyed %v, %v", host.destroyed, err)
	}
}
