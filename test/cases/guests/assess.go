package guests

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// assessCloud compares `keepone assess` with `keepone vm list`, on hosts that also run Ceph. It then gives a pool too few copies.
func assessCloud(ctx context.Context, s *cloud.Estate) error {
	holder, err := s.PrepareAssessment(ctx)
	if err != nil {
		return err
	}
	for _, n := range s.Others(holder) {
		if _, err := s.Oned(ctx, "one.host.update", n.Index-1, "LAB_MEMORY = 100", 1); err != nil {
			return err
		}
	}
	if _, err := s.Create(ctx, holder, "NAME = db\nKEEPONE_PRIORITY = 10", "NAME = web", "NAME = batch\nKEEPONE_PRIORITY = -1", "NAME = gpu\nPCI = yes",
		"NAME = scratch\n"+cloud.OnLocalDatastore, "NAME = toy\nKEEPONE_RESTART = no"); err != nil {
		return err
	}
	listed, err := awaitProtection(ctx, s, map[string]string{
		"db": "protected", "web": "protected", "toy": "excluded", "batch": "unprotected no-capacity",
		"gpu": "unprotected pci-device", "scratch": "unprotected local-disks",
	})
	if err != nil {
		return err
	}
	found, err := s.Assess(ctx, holder)
	if err != nil {
		return err
	}
	if err := agreesWithList(found, listed); err != nil {
		return err
	}
	err = harness.Contains("keepone assess", s.AssessText(ctx, holder), []string{
		holder.Name + " on 6 2 of 5 not for 1 VM survives", "it has a PCI device of " + holder.Name, "it would restart 2 of 5 VMs", "Nothing was changed",
	})
	if _, notSet := s.Ceph(ctx, "osd", "pool", "set", "one", "min_size", "3"); err != nil || notSet != nil {
		return errors.Join(err, notSet)
	}
	return harness.Contains("keepone assess", s.AssessText(ctx, holder), []string{
		"Ceph would accept no writes without n1, n2 or n3", "its min_size is 3", "it would restart 0 of 5 VMs",
	})
}

func agreesWithList(found cloud.Assessment, listed opennebula.VMList) error {
	var assessed []opennebula.VMProtection
	for _, h := range found.Hosts {
		assessed = append(assessed, h.VMs...)
	}
	same := func(a, b opennebula.VMProtection) bool {
		return a.ID == b.ID && a.Protection == b.Protection && a.Target == b.Target && reflect.DeepEqual(a.Reasons, b.Reasons)
	}
	if found.Incomplete || !slices.EqualFunc(assessed, listed.VMs, same) {
		return fmt.Errorf("assess has %+v, and vm list %+v", found, listed.VMs)
	}
	return nil
}
