// Package cloud reads OpenNebula's hosts and VMs, and sends it the commands of package vmstate. It decides nothing.
// The automatic restart and the repair by an operator both use it.
package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Source is the part of OpenNebula's API that an Inventory is read from. *oned.Client implements it.
type Source interface {
	Offers(context.Context) ([]oned.Offer, error)
	VMs(context.Context) ([]oned.VM, error)
	Details(ctx context.Context, vm int) (oned.Details, error)
	SharedDatastores(context.Context) (map[int]bool, error)
	Version(context.Context) (string, error)
}

// Inventory contains the hosts and VMs from OpenNebula's database.
type Inventory struct {
	Hosts   []oned.Offer
	VMs     []oned.VM
	Details map[int]oned.Details // of the VMs that were passed to ReadDetails
	Storage vmstate.Storage      // read together with the details
}

// Read returns all hosts, and the short form of all VMs.
func Read(ctx context.Context, source Source) (Inventory, error) {
	hosts, err := source.Offers(ctx)
	if err != nil {
		return Inventory{}, err
	}
	vms, err := source.VMs(ctx)
	if err != nil {
		return Inventory{}, err
	}
	return Inventory{Hosts: hosts, VMs: vms, Details: map[int]oned.Details{}}, nil
}

// detailsAtOnce is the number of VMs that are read at the same time.
const detailsAtOnce = 4

// ReadDetails adds the details of some VMs, and the storage that they use. It fails if one VM can't be read, because
// a VM that is left out would look as if nothing were wrong with it. OpenNebula keeps the record of a deleted VM.
func (inv *Inventory) ReadDetails(ctx context.Context, source Source, vms []int) error {
	if len(vms) == 0 {
		return nil
	}
	for batch := range slices.Chunk(vms, detailsAtOnce) {
		details := make([]oned.Details, len(batch))
		failures := make([]error, len(batch))
		var reading clock.Group
		for i, vm := range batch {
			reading.Go(ctx, func(ctx context.Context) { details[i], failures[i] = source.Details(ctx, vm) })
		}
		reading.Wait()
		for i, vm := range batch {
			if failures[i] != nil {
				return fmt.Errorf("read VM %d: %w", vm, failures[i])
			}
			inv.Details[vm] = details[i]
		}
	}
	return inv.ReadStorage(ctx, source)
}

// ReadStorage reads the storage that the VMs in Details use.
func (inv *Inventory) ReadStorage(ctx context.Context, source Source) error {
	shared, err := source.SharedDatastores(ctx)
	if err != nil {
		return err
	}
	inv.Storage = vmstate.Storage{Shared: shared}
	for _, d := range inv.Details {
		if vmstate.UsesDriver(d, vmstate.SANDriver) {
			inv.Storage.BeforeVersion7, err = IsBeforeVersion7(ctx, source)
			return err
		}
	}
	return nil
}

// IsBeforeVersion7 reports whether OpenNebula is older than version 7.
func IsBeforeVersion7(ctx context.Context, source Source) (bool, error) {
	version, err := source.Version(ctx)
	if err != nil {
		return false, err
	}
	first, _, _ := strings.Cut(version, ".")
	major, err := strconv.Atoi(first)
	if err != nil {
		return false, errors.New("read OpenNebula's version: " + strconv.Quote(version) + " is not a version")
	}
	return major < 7, nil
}
