package setup

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/siteconfig"
)

// This file connects package siteconfig to the setup and to `keepone doctor`.

// workCheckBridge is the work of a holder for `keepone doctor`.
const workCheckBridge = "opennebula-check-bridge"

// site returns the settings of the OpenNebula that runs in a service on this node.
func (s *Server) site(service core.ServiceName) (*siteconfig.Site, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(service)
	if spec == nil {
		return nil, requests.NoService(service)
	}
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	return &siteconfig.Site{
		Spec: state.Spec, Service: *spec, Node: s.Node, API: client, Files: s.filesOf(service),
		Resolve: func(ctx context.Context, name string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
		},
		RunOnHost: func(ctx context.Context, host, script string) ([]byte, error) {
			return s.Login(ctx, service, host, script)
		},
	}, nil
}

// fixSite corrects OpenNebula's settings, and adds what it did to did.
func (s *Server) fixSite(ctx context.Context, service core.ServiceName, did []string) ([]string, error) {
	site, err := s.site(service)
	if err != nil {
		return did, err
	}
	fixed, err := site.Fix(ctx)
	return append(did, fixed...), err
}

func (s *Server) checkBridgeHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) ([]api.Check, error) {
	ctx, cancel := clock.WithTimeout(ctx, usableTimeout)
	defer cancel()
	site, err := s.site(service)
	if err != nil {
		return nil, err
	}
	return site.CheckBridge(ctx)
}

// doctorBridges returns a line of `keepone doctor` for each way in which OpenNebula could delete the bridge of a running
// front-end. That does not depend on the setup, but keepone must be able to log in.
func (s *Server) doctorBridges(ctx context.Context) []api.Check {
	state, holders := s.Cluster.State(), s.RunningFrontEnds()
	var all []api.Check
	for _, spec := range state.Spec.Services {
		if _, err := access.LoginProbe(spec); err != nil || holders[spec.Name] == "" {
			continue
		}
		checks, err := requests.Ask[[]api.Check](ctx, s.Server, requests.Caller{Name: "keepone doctor"}, holders[spec.Name], workCheckBridge, spec.Name, func(string) {})
		if err != nil {
			checks = []api.Check{{OK: true, Note: true, Text: fmt.Sprintf("not checked: %v", err)}}
		}
		for _, check := range checks {
			check.What = "bridge of " + string(spec.Name)
			all = append(all, check)
		}
	}
	return all
}
