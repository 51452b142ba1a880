package cephmon

import (
	"context"
	"fmt"
)

// OSD is an OSD on this machine.
type OSD struct{ Socket string }

// FetchMap makes the OSD fetch the newest OSD map from the monitors. Its admin socket serves no other request until they
// have responded.
func (o OSD) FetchMap(ctx context.Context) error {
	if _, err := call(ctx, o.Socket, map[string]any{"prefix": "get_latest_osdmap"}); err != nil {
		return fmt.Errorf("make the OSD at %s fetch its map: %w", o.Socket, err)
	}
	return nil
}
