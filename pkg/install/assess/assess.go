package assess

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// FrontEnd is the machine of a front-end. *adopt.Site implements it.
type FrontEnd interface {
	Fit(context.Context) (adopt.Fit, error)
	Login(context.Context) (user, password string, err error)
	Dial(context.Context) (net.Conn, error)
	// Run runs a program as root, and returns its standard output.
	Run(ctx context.Context, argv ...string) (string, error)
}

// knownVersions are the major versions of OpenNebula whose API and drivers keepone knows.
var knownVersions = []string{"6", "7"}

// Options selects what Run does.
type Options struct {
	// Try adds the trial starts. OnTrials then gets the number of those that are left.
	Try      bool
	OnTrials func(left int)
}

// assessment is a Report that is being written.
type assessment struct {
	Report
	Options
	front    FrontEnd
	monitors []ceph.Monitor // of the Ceph clusters of the datastores
	api      *oned.Client
	hosts    []*host // those with KVM
}

// Run assesses a front-end and its cloud. It returns an error only if the machine can't be inspected at all. The report names
// everything else that has failed.
func Run(ctx context.Context, front FrontEnd, options Options) (Report, error) {
	fit, err := front.Fit(ctx)
	if err != nil {
		return Report{}, err
	}
	a := &assessment{Options: options, front: front, Report: Report{
		Schema: status.Schema, Tried: options.Try,
		FrontEnd: Machine{Name: fit.Host, System: fit.Release, Database: fit.Database, Bytes: fit.Bytes},
		Hosts:    []Host{}, Obstacles: append([]string{}, fit.Obstacles...), Notes: append([]string{}, fit.Notes...),
		Unchecked: append([]string{}, fit.Unchecked...),
	}}
	if err := a.readCloud(ctx); err != nil {
		a.missed("hosts, VMs and Ceph: %v", err)
	}
	a.Unchecked = append(a.Unchecked, "whether each host has a BMC that the other hosts can reach and log in to. The predictions assume that")
	if !a.Try {
		a.Unchecked = append(a.Unchecked, "whether the other hosts can start each VM. The predictions assume that. `keepone assess --try` runs trial starts")
	}
	switch {
	case len(a.Obstacles) > 0:
		a.Verdict = NeedsChanges
	case a.Incomplete:
		a.Verdict = Unknown
	default:
		a.Verdict = Fits
	}
	return a.Report, ctx.Err()
}

// missed records a check that has failed.
func (a *assessment) missed(format string, args ...any) {
	a.Incomplete = true
	a.Unchecked = append(a.Unchecked, fmt.Sprintf(format, args...))
}

func (a *assessment) readCloud(ctx context.Context) error {
	if err := a.connect(ctx); err != nil {
		return err
	}
	offers, err := a.api.Offers(ctx)
	if err != nil {
		return err
	}
	snapshot, err := a.api.Snapshot(ctx)
	if err != nil {
		return err
	}
	datastores, err := a.api.CephDatastores(ctx)
	if err != nil {
		return err
	}
	a.inspectHosts(ctx, offers)
	a.surveyCeph(ctx, datastores)
	cloud := restart.Unmanaged{
		Cloud: snapshot, Hosts: offers, Reach: a.reach, Silent: map[int]bool{}, Ceph: ceph.Layout{Monitors: a.monitors}, OnTrials: a.OnTrials,
		Site: protection.Unmanaged{CephStops: map[int]string{}, Machines: map[int]core.NodeSpec{}, HasTried: a.Try},
	}
	for _, h := range a.hosts {
		cloud.Silent[h.ID] = h.failure != nil
		cloud.Site.CephStops[h.ID] = h.cephStops
		cloud.Site.Machines[h.ID] = h.machine
	}
	predicted, err := cloud.Protection(ctx)
	if err != nil {
		return err
	}
	a.addHosts(offers, predicted)
	a.checkNodes()
	return nil
}

// connect logs in to OpenNebula, and checks its version.
func (a *assessment) connect(ctx context.Context) error {
	user, password, err := a.front.Login(ctx)
	if err != nil {
		return err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return a.front.Dial(ctx) }
	a.api = oned.New(oned.Options{Host: netip.AddrFrom4([4]byte{127, 0, 0, 1}), User: user, Password: password, Dial: dial})
	version, err := a.api.Version(ctx)
	switch {
	case errors.Is(err, oned.ErrLogin):
		return fmt.Errorf("OpenNebula refuses the login of %q in /var/lib/one/.one/one_auth. Correct that file, and test it with `sudo -iu oneadmin onehost list`", user)
	case err != nil:
		return fmt.Errorf("OpenNebula does not respond on port 2633 of %s (%w). Check `systemctl status opennebula`. Over SSH, sshd must allow TCP forwarding",
			a.FrontEnd.Name, err)
	}
	a.FrontEnd.OpenNebula = version
	if major, _, _ := strings.Cut(version, "."); !slices.Contains(knownVersions, major) {
		obstacle := fmt.Sprintf("OpenNebula has the version %q, and this keepone knows only the versions %s. Upgrade whichever is older",
			version, terminal.Names(knownVersions, "and"))
		a.Obstacles = slices.Insert(a.Obstacles, 0, obstacle)
		return errors.New("the version of OpenNebula is unknown")
	}
	return nil
}

// addHosts enters each host with its VMs that are meant to run.
func (a *assessment) addHosts(offers []oned.Offer, predicted opennebula.ProtectionReport) {
	a.VMs = predicted.Summary.VMs
	withoutRoom := map[int]int{}
	for _, h := range predicted.Hosts {
		withoutRoom[h.ID] = h.WithoutRoom
	}
	byName := func(a, b oned.Offer) int { return terminal.CompareNames(a.Name, b.Name) }
	for _, offer := range slices.SortedFunc(slices.Values(offers), byName) {
		shown := Host{Name: offer.Name, State: offer.State.String(), Ceph: CephUnknown, WithoutRoom: withoutRoom[offer.ID], VMs: []VM{}}
		for _, h := range a.hosts {
			if h.ID == offer.ID {
				shown.System = h.system
				shown.CanBeNode = h.canBeNode
				shown.Ceph = h.ceph
			}
		}
		for _, vm := range predicted.VMs {
			if vm.Host == offer.Name && vm.Protection != opennebula.ProtectionNotRunning {
				shown.Counts.Add(vm.Protection)
				shown.VMs = append(shown.VMs, VM{ID: vm.ID, Name: vm.Name, Protection: vm.Protection, Target: vm.Target, Reasons: vm.Reasons})
			}
		}
		a.Hosts = append(a.Hosts, shown)
	}
}
