package app

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/release"
)

// WriteBack implements agent.Node.
func (k kernel) WriteBack(ctx context.Context, r release.Record) error {
	return release.WriteBack(ctx, k.runDir, r)
}

// writeBack implements requests.Volumes.WriteBack.
func (a *App) writeBack(ctx context.Context, service core.ServiceName) error {
	record, err := release.Load(a.file.RunDir, service)
	if err != nil {
		return err
	}
	return release.WriteBack(ctx, a.file.RunDir, record)
}
