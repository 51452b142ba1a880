package console

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// EffectiveSpec returns the meaning of the cluster's current document. Until an upgrade is finalized, that includes the
// defaults of the former version.
func (c *Console) EffectiveSpec(ctx context.Context, document string) (core.Spec, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return core.Spec{}, err
	}
	state := &snapshot.State
	spec, err := config.Parse(document, config.Options{
		File: "cluster document", Sealed: true, Growing: true, FormerDefaults: state.Level < core.LevelSafeDefaults,
	})
	for i, service := range spec.Services {
		if service.Guests.After == 0 {
			spec.Services[i].Guests.After = state.GuestsAfter(service.Name)
		}
	}
	return spec, err
}
