// Package pins makes all nodes use the same pinned certificates of fence devices. The first certificate that a node
// commits counts, and only an operator replaces it. pkg/driver/fenceagent checks the certificates.
package pins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
)

// pinTable contains the pins by fenceagent.PinName.
var pinTable = table.Table[fenceagent.Certificate]{Name: "fence-certificates"}

// retryEvery is the interval between attempts to commit or save a pin.
const retryEvery = 2 * time.Second

// keeper keeps the pins of one node equal to those in State.
type keeper struct {
	*requests.Server
	pins    *fenceagent.Pins
	dataDir string
	recheck func(context.Context) // checks all fence devices
	pinned  chan struct{}         // capacity 1: this node has pinned a certificate

	saved map[string]fenceagent.Certificate // only the loop uses it
}

// Register loads the pins of a daemon, and keeps them up to date. recheck is called after a pin was replaced.
func Register(d *plugin.Daemon, pins *fenceagent.Pins, recheck func(context.Context)) {
	k := newKeeper(d.Requests, pins, d.File.DataDir, recheck)
	requests.Handle(d.Requests, api.MethodAcceptCertificate, rpc.AccessChange, k.accept)
	d.Own = append(d.Own, k.addChanged)
	d.WhenCurrent(k.run)
}

func newKeeper(s *requests.Server, pins *fenceagent.Pins, dataDir string, recheck func(context.Context)) *keeper {
	k := &keeper{Server: s, pins: pins, dataDir: dataDir, recheck: recheck, pinned: make(chan struct{}, 1)}
	if err := pins.Load(dataDir); err != nil {
		s.Log.Warn("the cluster's state replaces a damaged file", "err", err)
	} else {
		k.saved = pins.All()
	}
	pins.Fallback = func(name string) (fenceagent.Certificate, bool) {
		state := s.Cluster.State()
		row, has := pinTable.Get(&state, name)
		return row.Value, has
	}
	pins.Changed = func() {
		select {
		case k.pinned <- struct{}{}:
		default:
		}
	}
	return k
}

// machinesByDevice returns the machines of each device that needs a pin.
func machinesByDevice(state *core.State) map[string][]core.NodeName {
	devices := map[string][]core.NodeName{}
	for _, machine := range state.Spec.Machines() {
		if machine.BMC == nil {
			continue
		}
		for _, device := range machine.BMC.Devices {
			if name := fenceagent.PinName(device); name != "" {
				devices[name] = append(devices[name], machine.Name)
			}
		}
	}
	return devices
}

// run follows State, which is current, until ctx is cancelled.
func (k *keeper) run(ctx context.Context) {
	for {
		_, changed := k.Cluster.Watch()
		wait := clock.Ever
		if err := k.synchronize(ctx); err != nil {
			k.Log.Debug("the certificates of fence devices were not stored", "err", err)
			wait = retryEvery
		}
		if _, err := clock.Wait(ctx, wait, changed, k.pinned); err != nil {
			return
		}
	}
}

// synchronize takes over the pins of State, saves the result, and makes the next change that State needs.
func (k *keeper) synchronize(ctx context.Context) error {
	state := k.Cluster.State()
	devices, wasReplaced := machinesByDevice(&state), false
	k.pins.Update(func(pinned map[string]fenceagent.Certificate) {
		for name, row := range pinTable.All(&state) {
			old, had := pinned[name]
			wasReplaced = wasReplaced || (had && old != row.Value)
			pinned[name] = row.Value
		}
		maps.DeleteFunc(pinned, func(name string, _ fenceagent.Certificate) bool { return devices[name] == nil })
	})
	saveErr := k.save()
	if wasReplaced {
		k.recheck(ctx)
	}
	return errors.Join(saveErr, k.CommitChange(ctx, k.nextChange))
}

func (k *keeper) save() error {
	all := k.pins.All()
	if maps.Equal(all, k.saved) {
		return nil
	}
	if err := k.pins.Save(k.dataDir); err != nil {
		return err
	}
	k.saved = all
	return nil
}

// nextChange is the table.Change that adds a pin of this node, or removes one whose device has left the cluster document.
func (k *keeper) nextChange(state *core.State) (core.Command, error) {
	devices, rows := machinesByDevice(state), pinTable.All(state)
	for name, pinned := range k.pins.All() {
		if _, has := rows[name]; !has && devices[name] != nil {
			put, err := pinTable.Put(state, name, pinned)
			put.EventKind, put.Reason = core.EventConfig, fmt.Sprintf("certificate of %s pinned: SHA-256 %s", name, pinned.Fingerprint)
			return put, err
		}
	}
	for name := range rows {
		if devices[name] == nil {
			return pinTable.Remove(state, name), nil
		}
	}
	return nil, nil
}

// addChanged reports the certificates that this node has refused.
func (k *keeper) addChanged(own *api.Own) {
	refused := k.pins.Refused()
	if len(refused) == 0 {
		return
	}
	state := k.Cluster.State()
	devices := machinesByDevice(&state)
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		pinned, _ := k.pins.Get(name)
		own.ChangedCertificates = append(own.ChangedCertificates, api.ChangedCertificate{
			Device: name, Machines: devices[name], Pinned: pinned.Fingerprint,
			Fingerprint: refused[name].Fingerprint, PublicKey: refused[name].PublicKey,
		})
	}
}

// accept replaces a pin by the certificate that an operator was shown.
func (k *keeper) accept(ctx context.Context, c requests.Caller, ask api.ChangedCertificate, _ func(any) error) (struct{}, error) {
	accepted := fenceagent.Certificate{Fingerprint: ask.Fingerprint, PublicKey: ask.PublicKey}
	return struct{}{}, k.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row, has := pinTable.Get(state, ask.Device)
		switch {
		case machinesByDevice(state)[ask.Device] == nil:
			return nil, fmt.Errorf("%s is not a fence device with ssl_insecure in the cluster document", core.Truncate(ask.Device, 100))
		case row.Value == accepted:
			return nil, nil
		case has && row.Value.Fingerprint != ask.Pinned:
			return nil, fmt.Errorf("another certificate of %s was accepted meanwhile: `keepone history` shows by whom", ask.Device)
		}
		put, err := pinTable.Put(state, ask.Device, accepted)
		put.EventKind = core.EventConfig
		put.Reason = fmt.Sprintf("new certificate of %s accepted by %s on %s: SHA-256 %s", ask.Device, c.Name, k.Node, ask.Fingerprint)
		return put, err
	})
}
