package doctor

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
)

// shares checks the shares that a start needs. The zero value is ready for use.
type shares struct{ monitor share.Monitor }

// problem returns why a share keeps the service from starting here, or "". It does not wait for a share that hangs.
func (s *shares) problem(ctx context.Context, svc core.ServiceSpec) string {
	required := slices.DeleteFunc(slices.Clone(svc.Shares), func(spec core.ShareSpec) bool { return spec.Optional })
	for _, result := range s.monitor.Status(ctx, required) {
		if result.Problem != nil {
			return result.Problem.Refusal()
		}
	}
	return ""
}
