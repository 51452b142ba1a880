package api

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// hooks moves the front-end twice while a client writes. The second move stops an oned that has had the fast start.
func hooks(ctx context.Context, s *cloud.Estate) error {
	for range 2 {
		gap, err := cloud.MoveWithHooks(ctx, s.Cluster)
		if err != nil {
			return err
		}
		s.Logf("the API was away for %v", gap)
	}
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	out, err := s.Keepone(ctx, holder, "service", "shell", harness.Service, "--", "journalctl", "--boot", "--output=cat", "--identifier=keepone-host")
	if err == nil && !strings.Contains(out, "ended the sleep") {
		err = fmt.Errorf("keepone-host has not ended the sleep of oned: %s", out)
	}
	return err
}
