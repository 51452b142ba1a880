package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// poolsTimeout limits the check of the permissions on the datastores' pools.
const poolsTimeout = 15 * time.Second

// readMonitorConf prints the lines of monitord.conf that can have its port. A container returns little output.
var readMonitorConf = []string{"/bin/sh", "-c", `while read -r line; do case $line in "#"*|"") ;; *NETWORK*|*PORT*|*"]"*) echo "$line";; esac; done <"$0"`, oned.MonitorConf}

// beginRestarts records that keepone restarts the virtual machines of the front-end's lost hosts.
func (s *Server) beginRestarts(ctx context.Context, f *FrontEnd) (did string, err error) {
	var setup opennebula.Setup
	if setup.Pools, err = f.API.CephPools(ctx); err != nil {
		return "", err
	}
	if setup.DataPools, err = f.API.CephDataPools(ctx); err != nil {
		return "", err
	}
	if code, conf, err := f.Files.Exec(ctx, oned.User{}, readMonitorConf, nil); err == nil && code == 0 {
		setup.MonitorPort = oned.MonitorPort(conf)
	}
	err = s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		old, had := opennebula.Setups.Get(state, string(f.Service))
		setup.Since = old.Value.Since
		if !had {
			setup.Since = s.Cluster.Now()
		}
		setup.StorageFence = true
		setup.CrashesSince = old.Value.CrashesSince
		if setup.CrashesSince.IsZero() {
			setup.CrashesSince = clock.Now(ctx).UTC()
		}
		did = describeSetup(old.Value, had, setup, state.Spec.Service(f.Service))
		enablesNothing := old.Value.StorageFence == setup.StorageFence && old.Value.CrashesSince.Equal(setup.CrashesSince)
		if did == "" && enablesNothing {
			return nil, nil
		}
		c, err := opennebula.Setups.Put(state, string(f.Service), setup)
		c.Service = f.Service
		return c, err
	})
	if state := s.Cluster.State(); err != nil || state.Spec.Service(f.Service).Guests.ByHook {
		return "", err
	}
	return did, nil
}

const enabledStorageFence = "Enabled the storage fence: a host that fails together with its BMC is cut off from Ceph, and its VMs start elsewhere.\n" +
	"To disable it, set storage_fence = false under [service.opennebula]."

const enabledCrashRestart = "Enabled the restart of VMs that crash on a healthy host. To disable it, set restart_crashed = false under [service.opennebula]."

// describeSetup returns what a setup changes for the operator, or "".
func describeSetup(old opennebula.Setup, had bool, setup opennebula.Setup, service *core.ServiceSpec) string {
	var did []string
	switch {
	case !had:
		did = append(did, "Enabled the restart of the VMs of lost hosts.")
	case !slices.Equal(old.Pools, setup.Pools), !slices.Equal(old.DataPools, setup.DataPools), old.MonitorPort != setup.MonitorPort:
		did = append(did, "Recorded the pools of OpenNebula's datastores and its monitoring port.")
	}
	usesFence := func(s opennebula.Setup) bool { return s.StorageFence && len(s.Pools) > 0 }
	isAllowed := service != nil && !service.Guests.NoStorageFence
	if isAllowed && usesFence(setup) && !usesFence(old) {
		did = append(did, enabledStorageFence)
	}
	restartsCrashed := service != nil && !service.Guests.NoCrashRestart
	if restartsCrashed && old.CrashesSince.IsZero() && !setup.CrashesSince.IsZero() {
		did = append(did, enabledCrashRestart)
	}
	return strings.Join(did, "\n")
}

// endRestarts removes what State has about the restarts of a front-end. Hosts that are lost stay disabled.
func (s *Server) endRestarts(ctx context.Context, f *FrontEnd) (string, error) {
	state := s.Cluster.State()
	if _, has := opennebula.Setups.Get(&state, string(f.Service)); !has {
		return "", nil
	}
	did := "Disabled the restart of the VMs of lost hosts."
	if err := s.CommitChange(ctx, func(s *core.State) (core.Command, error) { return opennebula.Setups.Remove(s, string(f.Service)), nil }); err != nil {
		return "", err
	}
	if _, has := opennebula.CrashedVMs.Get(&state, string(f.Service)); has { // a later setup must not start those VMs
		forget := func(s *core.State) (core.Command, error) {
			return opennebula.CrashedVMs.Remove(s, string(f.Service)), nil
		}
		if err := s.CommitChange(ctx, forget); err != nil {
			return did, err
		}
	}
	for _, m := range state.Spec.Machines() {
		key := opennebula.LossKey(f.Service, m.Name)
		row, has := opennebula.Losses.Get(&state, key)
		if !has {
			continue
		}
		if row.Value.Open && row.Value.Down != 0 {
			did += fmt.Sprintf(" %s may be disabled in OpenNebula: when it is back, run `onehost enable`.", m.Name)
		}
		if err := s.CommitChange(ctx, func(s *core.State) (core.Command, error) { return opennebula.Losses.Remove(s, key), nil }); err != nil {
			return did, err
		}
	}
	return did, nil
}

// checkAll adds the checks of the container, of OpenNebula's settings and of the restarts.
func (s *Server) checkAll(ctx context.Context, f *FrontEnd, done opennebula.SetupDone) (opennebula.SetupDone, error) {
	var err error
	if done.Checks, err = f.Check(ctx, s.machines(ctx)); err != nil {
		return done, err
	}
	site, err := s.site(f.Service)
	if err != nil {
		return done, err
	}
	ofSettings, err := site.Check(ctx)
	if err != nil {
		return done, err
	}
	done.Checks = append(done.Checks, ofSettings...)
	usable, err := s.checkUsable(ctx, f.Service)
	if err != nil {
		usable.Checks = []api.Check{{What: "hosts", Text: "their monitoring can't be checked: " + err.Error()}}
	}
	done.Checks = append(done.Checks, usable.Checks...)
	state := s.Cluster.State()
	setup, on := opennebula.Restarts(&state, f.Service)
	check := api.Check{What: "restart", OK: true}
	switch vms := state.Spec.Service(f.Service).Guests.WithDefaults(); {
	case vms.ByHook:
		check.Text = `with restart_by = "hook", only OpenNebula's host hook restarts the VMs of a lost host`
	case !on:
		check.Text = "only OpenNebula's host hook restarts the VMs of a lost host. keepone does it within seconds after " + f.again()
	default:
		check.Text = fmt.Sprintf("keepone restarts the VMs of a lost host, and powers off a host with VMs that is silent for %s", phrase.DurationSetting(state.GuestsAfter(f.Service)))
		if setup.CrashesSince.IsZero() && !vms.NoCrashRestart {
			check.Text += ". It restarts VMs that crash after " + f.again()
		}
	}
	done.Checks = append(done.Checks, check)
	if !on {
		return done, nil
	}
	pools, err := f.API.CephPools(ctx)
	if err != nil || len(pools) == 0 {
		return done, err
	}
	check, refused := s.checkPools(ctx, f, pools, setup)
	ofFence, lacksPermission := s.checkStorageFence(ctx, f.Service)
	done.Checks = slices.Concat(done.Checks, []api.Check{check}, ofFence)
	if refused || lacksPermission {
		done.Unreadable = pools
	}
	return done, nil
}

// checkPools checks that keepone can find the locks of the VMs' disks. refused is true if keepone's Ceph user lacks a
// permission.
func (s *Server) checkPools(ctx context.Context, f *FrontEnd, pools []string, setup opennebula.Setup) (check api.Check, refused bool) {
	ctx, cancel := clock.WithTimeout(ctx, poolsTimeout)
	defer cancel()
	const slow = ". The first write of a restarted VM then waits for 30 s"
	var failure *fault.Failure
	switch err := s.Pools.Check(ctx, pools); {
	case err == nil:
		return api.Check{What: "pools", OK: true, Text: "keepone can find the locks of lost VMs in " + strings.Join(pools, ", ")}, false
	case !errors.As(err, &failure) || failure.Code != fault.CodeNoCap:
		// The datastores may be in another Ceph cluster, which is not an error in the setup.
		return api.Check{What: "pools", OK: true, Text: "keepone can't check the pools of the datastores: " + err.Error() + slow}, false
	case !slices.Equal(pools, setup.Pools):
		return api.Check{What: "pools", Text: err.Error() + slow + ". Run " + f.again()}, true
	default:
		return api.Check{What: "pools", Text: err.Error() + slow + ". `keepone ceph setup` prints the command that adds the permission"}, true
	}
}
