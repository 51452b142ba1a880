package restart

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file reads what the choice of a host depends on, besides the VM and the host themselves.

// rulesValid is how long tenants and replicas are reused, because passes follow each other quickly.
const rulesValid = 5 * time.Second

// placementRules is the last reading. Its zero value has none.
type placementRules struct {
	tenants               map[int]oned.Tenant
	replicas              map[int][]int
	tenantsAt, replicasAt time.Time
}

// read enters the rules for the VMs whose details the inventory has.
func (r *placementRules) read(ctx context.Context, reader Reader, s *decide.Inventory) error {
	hasReplica := false
	for _, d := range s.Details {
		hasReplica = hasReplica || d.IsReplica
	}
	var err error
	if s.Rules, err = reader.GroupRules(ctx); err != nil {
		return err
	}
	if oned.HasTenants(s.Details) && clock.Since(ctx, r.tenantsAt) > rulesValid {
		if r.tenants, err = reader.Tenants(ctx); err != nil {
			return err
		}
		r.tenantsAt = clock.Now(ctx)
	}
	if hasReplica && clock.Since(ctx, r.replicasAt) > rulesValid {
		r.replicas, _ = reader.Replicas(ctx) // they are only a preference, which keeps no VM down
		r.replicasAt = clock.Now(ctx)
	}
	s.Tenants, s.Replicas = r.tenants, r.replicas
	return nil
}
