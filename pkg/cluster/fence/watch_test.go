package fence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

const watchEvery = 30 * time.Second

// sluggishBMC is a BMC whose check takes a while.
type sluggishBMC struct {
	Handle
	takes  time.Duration
	isDead bool
}

func (b *sluggishBMC) Check(ctx context.Context) (ipmi.Report, error) {
	if err := clock.Pause(ctx, b.takes); err != nil {
		return ipmi.Report{}, err
	}
	if b.isDead {
		return ipmi.Report{}, errors.New("no response")
	}
	return ipmi.Report{Power: ipmi.Reading{State: ipmi.On}}, nil
}

func (*sluggishBMC) Close() error { return nil }

// watchedBMCs is a Reader whose Watch runs until the test is over. Each machine has the BMC of its name.
type watchedBMCs struct {
	reader *Reader

	mu      sync.Mutex
	results map[core.NodeName][]error
}

func watchBMCs(t *testing.T, bmcs map[core.NodeName]*sluggishBMC) *watchedBMCs {
	w := &watchedBMCs{results: map[core.NodeName][]error{}}
	w.reader = NewReader(func(name core.NodeName, _ core.BMCSpec) (Handle, error) { return bmcs[name], nil })
	t.Cleanup(clock.Go(t.Context(), func(ctx context.Context) {
		w.reader.Watch(ctx, "self", watchEvery, unheard{}, func(name core.NodeName, err error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.results[name] = append(w.results[name], err)
		})
	}))
	return w
}

func (w *watchedBMCs) configure(names ...core.NodeName) {
	var machines []core.NodeSpec
	for _, name := range names {
		machines = append(machines, core.NodeSpec{Name: name, BMC: &core.BMCSpec{}})
	}
	w.reader.Update(machines)
}

// take returns the results since its last call.
func (w *watchedBMCs) take() map[core.NodeName][]error {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	results := w.results
	w.results = map[core.NodeName][]error{}
	return results
}

// When the switch of the BMCs fails, no prediction may rely on one of them for longer than if it had failed alone.
func TestDeadBMCsDoNotDelayEachOthersChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const machines, timeout = 100, 10 * time.Second
		bmcs := map[core.NodeName]*sluggishBMC{}
		var names []core.NodeName
		for i := range machines {
			name := core.NodeName(fmt.Sprintf("h%03d", i))
			bmcs[name] = &sluggishBMC{takes: timeout, isDead: true}
			names = append(names, name)
		}
		w := watchBMCs(t, bmcs)
		w.configure(names...)
		for round := range 5 {
			time.Sleep(watchEvery*3/2 + timeout)
			if checked := len(w.take()); checked != machines {
				t.Fatalf("round %d: %d of %d BMCs were checked", round, checked, machines)
			}
		}
	})
}

func TestWatchFollowsTheClusterDocument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watchBMCs(t, map[core.NodeName]*sluggishBMC{"a": {}, "b": {}})
		for _, name := range []core.NodeName{"a", "b", "a"} {
			w.configure(name)
			w.take()
			time.Sleep(watchEvery * 3 / 2)
			if results := w.take(); len(results) != 1 || len(results[name]) == 0 {
				t.Errorf("with only %s in the document: %v", name, results)
			}
		}
	})
}

// The document's new settings are checked at once. A slow check of the old ones must not replace that result.
func TestWatchDropsTheResultOfOldSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const takes = 10 * time.Minute
		w := watchBMCs(t, map[core.NodeName]*sluggishBMC{"a": {takes: takes}})
		w.configure("a")
		time.Sleep(takes / 2)
		w.reader.Update([]core.NodeSpec{{Name: "a", BMC: &core.BMCSpec{Address: "192.0.2.9"}}})
		time.Sleep(takes * 3 / 4)
		if results := w.take(); len(results) > 0 {
			t.Errorf("reported %v", results)
		}
	})
}
