package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// AwaitCephAtRest returns when a Ceph that runs on the nodes has recovered from the return of a node. If another node is lost
// while a placement group changes its OSDs, that node may have the only copy of a write, and the object waits for it.
func (l *Lab) AwaitCephAtRest(ctx context.Context) error {
	if l.ceph == nil || !l.opts.CephSpread {
		return nil
	}
	// Without a manager Ceph reports no state of its placement groups. While they recover, the OSD map changes every second.
	const quiet = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var last osdMap
	for {
		now, err := l.readOSDMap(ctx)
		if err != nil {
			return fmt.Errorf("wait for Ceph to recover: %w", err)
		}
		if now.Epoch == last.Epoch && now.isWhole() {
			return nil
		}
		last = now
		select {
		case <-time.After(quiet):
		case <-ctx.Done():
			return fmt.Errorf("wait for Ceph to recover from %+v: %w", now, ctx.Err())
		}
	}
}

// osdMap is a part of the output of `ceph osd dump`.
type osdMap struct {
	Epoch       int
	OSDs        []osdState
	Backfilling []struct{ PGID string } `json:"pg_temp"`
}

type osdState struct{ Up int }

func (m osdMap) isWhole() bool {
	return len(m.Backfilling) == 0 && !slices.Contains(m.OSDs, osdState{Up: 0})
}

func (l *Lab) readOSDMap(ctx context.Context) (osdMap, error) {
	var m osdMap
	out, err := l.Ceph(ctx, "osd", "dump", "--format", "json")
	if err != nil {
		return m, err
	}
	err = json.Unmarshal([]byte(out), &m)
	return m, err
}
