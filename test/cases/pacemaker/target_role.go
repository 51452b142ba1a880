package pacemaker

import (
	"context"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
)

// stopIsConfirmed checks in a live CIB that a finished stop has the usual target-role, and that a restart leaves none.
func stopIsConfirmed(ctx context.Context, m *pcmk.Managed) error {
	keepone := func(args ...string) error {
		_, err := m.Keepone(ctx, m.AnyUp(), args...)
		return err
	}
	shell := func(script string) error { return m.CRM(ctx, m.AnyUp(), "sh", "-c", script) }
	const resources = "cibadmin --query --scope resources"
	return harness.InTurn(
		func() error { return keepone("service", "restart", harness.Service, "--yes") },
		func() error { return shell("! " + resources + " | grep target-role") },
		func() error { return keepone("service", "stop", harness.Service, "--yes") },
		func() error { return shell(resources + ` | grep 'name="target-role" value="Stopped"'`) },
		func() error { return keepone("service", "start", harness.Service) },
		func() error { return m.AwaitManaged(ctx, pcmk.Bound) },
	)
}
