package daemon

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// server carries out this feature's requests.
type server struct {
	*requests.Server
	Targets tester
}

func (s server) handle() {
	requests.Handle(s.Server, notify.MethodTest, rpc.AccessChange, s.notifyTest)
	s.DocumentChecks = append(s.DocumentChecks, s.checkTargets)
}

// tester reaches the targets of notifications. Its errors contain no secrets.
type tester interface {
	// Check returns an error if url, in plain text, can't be the URL of a target.
	Check(ctx context.Context, name, url string) error
	// Test sends a test message.
	Test(ctx context.Context, target core.NotifySpec) error
}

// maxTests is how many test messages are sent at the same time.
const maxTests = 4

// notifyTest sends a test message to one target or to all, at once.
func (s server) notifyTest(ctx context.Context, _ requests.Caller, ask notify.TestRequest, _ func(any) error) (notify.Tested, error) {
	spec := s.Cluster.State().Spec
	tested := notify.Tested{Node: string(s.Node), Targets: []notify.TestResult{}}
	var targets []core.NotifySpec
	for _, target := range spec.Notify {
		if ask.Target == "" || ask.Target == target.Name {
			targets, tested.Targets = append(targets, target), append(tested.Targets, notify.TestResult{Name: target.Name})
		}
	}
	if len(targets) == 0 && ask.Target != "" {
		return tested, rpc.Refuse("the cluster document has no [[notify]] %q: `keepone notify list` shows them", ask.Target)
	}
	var running sync.WaitGroup
	free := make(chan struct{}, maxTests)
	for i, target := range targets {
		running.Go(func() {
			free <- struct{}{}
			defer func() { <-free }()
			if err := s.Targets.Test(ctx, target); err != nil {
				tested.Targets[i].Failure = err.Error()
			}
		})
	}
	running.Wait()
	return tested, nil
}

// checkTargets refuses a document with a URL that no message could be sent to. Sealed ones were
// checked before.
func (s server) checkTargets(ctx context.Context, spec core.Spec) error {
	for _, target := range spec.Notify {
		if strings.HasPrefix(target.URL, config.SealedPrefix) {
			continue
		}
		if err := s.Targets.Check(ctx, target.Name, target.URL); err != nil {
			return fmt.Errorf("the url of [[notify]] %s: %w", target.Name, err)
		}
	}
	return nil
}
