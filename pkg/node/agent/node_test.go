package agent_test

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/agent/agenttest"
)

// TestFakeNode runs the tests that the real node passes in cmd/keeponed's lab tests.
func TestFakeNode(t *testing.T) {
	t.Parallel()
	agenttest.Run(t, func(t *testing.T) agenttest.World {
		node, name, crash := agent.NewNode(t)
		return agenttest.World{Node: node, Service: name, Crash: crash}
	})
}

// TestFakeNet runs the tests that the kernel's network passes in cmd/keeponed's lab tests.
func TestFakeNet(t *testing.T) {
	t.Parallel()
	agenttest.RunNet(t, func(t *testing.T) agenttest.Link {
		link, find, heard := agent.NewNet(t)
		return agenttest.Link{
			Net: link, Heard: heard,
			Stranger:  func() { find(agent.AddressOwner{Other: "in use"}) },
			OldHolder: func() { find(agent.AddressOwner{OldHolder: true}) },
		}
	})
}

// TestFakeProber runs the tests that the real prober passes.
func TestFakeProber(t *testing.T) {
	t.Parallel()
	agenttest.RunProber(t, func(t *testing.T) agenttest.ProbedService {
		prober, svc, end := agent.NewProber(t)
		return agenttest.ProbedService{Prober: prober, Service: svc, Stop: end}
	})
}
