package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file finds OpenNebula in a service whose document has no probe for it, and adds that probe. Everything else that
// keepone does for a front-end follows from the probe.

// discoverEvery is the interval between two attempts to connect to oned.
const discoverEvery = 2 * time.Second

// discoverFrontEnds checks the services on this node that have no opennebula probe, until ctx is canceled.
func (s *Server) discoverFrontEnds(ctx context.Context) {
	for clock.Pause(ctx, discoverEvery) == nil {
		state := s.Cluster.State()
		if state.Level < core.LevelSafeDefaults {
			continue
		}
		for _, spec := range state.Spec.Services {
			g := state.Services[spec.Name].Grant
			if spec.HasLogin() || g == nil || g.Node != s.Node {
				continue
			}
			if err := s.discover(ctx, &state, spec); err != nil {
				s.recordFailure(ctx, spec.Name, err)
			}
		}
	}
}

// discover adds the probe if the service contains OpenNebula.
func (s *Server) discover(ctx context.Context, state *core.State, spec core.ServiceSpec) error {
	ctx, cancel := clock.WithTimeout(ctx, askTimeout)
	defer cancel()
	service := state.Services[spec.Name]
	if !service.IsTurnedBack() {
		if !s.onedResponds(ctx, spec) {
			return nil
		}
		return s.addProbe(ctx, state, spec)
	}
	// I3: an OpenNebula that is still starting must be compared with the hosts too, so only the volume can rule it out.
	found, err := s.filesOf(spec.Name).Look(ctx, xmlrpc.AuthFile)
	switch {
	case err != nil:
		return nil //nolint:nilerr // the container does not run yet
	case found[0].Kind == oned.KindNone && !spec.IsFrontEnd():
		return s.Commit(ctx, core.Compared{Service: spec.Name, Epoch: service.Grant.Epoch})
	}
	return s.addProbe(ctx, state, spec)
}

// onedResponds reports whether oned responds in a service, even with a refusal.
func (s *Server) onedResponds(ctx context.Context, spec core.ServiceSpec) bool {
	client, err := s.FrontEnds.Client(spec, core.ProbeSpec{Port: core.OpenNebulaPort})
	if err != nil {
		return false
	}
	_, err = client.Version(ctx)
	return err == nil || errors.Is(err, oned.ErrLogin)
}

// addProbe changes the cluster document, unless an operator has changed it since state. The next attempt uses that version.
func (s *Server) addProbe(ctx context.Context, state *core.State, spec core.ServiceSpec) error {
	text, err := config.AddOpenNebulaProbe(state.Document.Text, spec)
	if err == nil {
		err = s.ReplaceDocument(ctx, "keepone", text, state.Document.Version)
	}
	switch {
	case err != nil && s.Cluster.State().Document.Version != state.Document.Version:
		return nil
	case err != nil:
		return fmt.Errorf("add an opennebula probe to the cluster document: %w", err)
	}
	s.Log.Info("found OpenNebula, and added its probe to the cluster document", "service", string(spec.Name))
	return s.changeAutoSetup(ctx, spec.Name, "", func(row *opennebula.AutoSetup) { row.Failure = "" })
}
