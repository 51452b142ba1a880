package cephrotate

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// retryEvery is the pause after a failed switch. Each attempt connects to Ceph.
const retryEvery = 10 * time.Second

// node makes this node use the Ceph user that the cluster has committed.
type node struct {
	name     core.NodeName
	nodeFile string
	runDir   string
	user     *storage.CephUser
	cluster  table.Cluster
	unseal   func(sealed string) (string, error)
	checks   keyChecks
	log      *slog.Logger

	files sync.Mutex // held while the keyring or the node file is written
	saved string     // the user in the node file; protected by files

	tested  atomic.Value // string: the newest user whose key has passed the test here
	problem atomic.Value // string: why the newest attempt to switch failed
}

// Report is what a node says about its Ceph user.
type Report struct {
	// User is empty on a node that does not use Ceph.
	User    string `json:",omitempty"`
	Problem string `json:",omitempty"` // why it can't switch
	// OldMappings lists the services on the node whose volume may be mapped with a former user.
	OldMappings []core.ServiceName `json:",omitempty"`
}

// run follows the rotations until ctx is cancelled.
func (n *node) run(ctx context.Context) {
	for ctx.Err() == nil {
		state, changed := n.cluster.Watch()
		if err := n.follow(ctx, &state); err != nil {
			_ = clock.Pause(ctx, retryEvery)
			continue
		}
		_, _ = clock.Wait(ctx, clock.Ever, changed)
	}
}

// follow switches to the committed user if necessary, and remembers a failure for the node's report.
func (n *node) follow(ctx context.Context, state *core.State) error {
	err := n.testAndSwitch(ctx, state)
	problem := ""
	if err != nil {
		problem = err.Error()
	}
	if before := n.problem.Swap(problem); err != nil && before != problem {
		n.log.Warn("can't switch to the new Ceph user", "err", err)
	}
	return err
}

func (n *node) testAndSwitch(ctx context.Context, state *core.State) error {
	if n.mayKeepUser(state) && n.tested.Load() != load(state).Current {
		// This node was down or not a member when the others tested the key.
		current := load(state).Current
		key, err := n.keyOf(state, current)
		if err != nil {
			return err
		}
		if err := n.test(ctx, state, current, key); err != nil {
			return err
		}
	}
	return n.switchUser(state)
}

// mayKeepUser reports whether this node has the old user, and Ceph still accepts that user.
func (n *node) mayKeepUser(state *core.State) bool {
	r := load(state)
	user, _ := n.user.Get()
	return r.Phase == phaseSwitched && user == r.From && n.usesCeph(state)
}

// mustSwitch reports whether this node has a former user.
func (n *node) mustSwitch(state *core.State) bool {
	user, _ := n.user.Get()
	return load(state).replaces(user) && n.usesCeph(state)
}

// usesCeph returns false for a node such as a witness, which holds no volume and was not given a key.
func (n *node) usesCeph(state *core.State) bool {
	if n.mayHoldVolume(state) {
		return true
	}
	_, keyring := n.user.Get()
	_, err := os.Stat(keyring)
	return !os.IsNotExist(err)
}

func (n *node) mayHoldVolume(state *core.State) bool {
	return slices.ContainsFunc(cephServices(&state.Spec), func(svc core.ServiceSpec) bool { return state.Spec.MayHold(n.name, svc.Name) })
}

func (n *node) keyOf(state *core.State, user string) (string, error) {
	row, found := sealedKeys.Get(state, user)
	if !found {
		return "", fmt.Errorf("the cluster has no key of client.%s", user)
	}
	return n.unseal(row.Value)
}

// switchUser writes the keyring, makes all later helpers use it, and updates the node file. In that order, a crash
// leaves a node file whose keyring exists, and the next keeponed repeats the switch.
func (n *node) switchUser(state *core.State) error {
	n.files.Lock()
	defer n.files.Unlock()
	if n.mustSwitch(state) {
		current := load(state).Current
		key, err := n.keyOf(state, current)
		if err != nil {
			return err
		}
		keyring := n.keyringPath(current)
		if err := writeKeyring(keyring, current, key); err != nil {
			return err
		}
		n.user.Replace(current, keyring)
		n.log.Info("switched to a new Ceph user", "user", current, "keyring", keyring)
	}
	user, keyring := n.user.Get()
	if n.saved == user {
		return nil
	}
	if err := saveNodeFile(n.nodeFile, user, keyring); err != nil {
		return err
	}
	n.saved = user
	return nil
}

// keyringPath returns the file for a user's key. It is a new file beside the current keyring, which other programs may share.
func (n *node) keyringPath(user string) string {
	_, current := n.user.Get()
	return filepath.Join(filepath.Dir(current), "ceph.client."+user+".keyring")
}

// mapping records the user with which a grant's volume was mapped. It is a file in the run directory, because a mapping
// outlives keeponed.
type mapping struct {
	Epoch core.Epoch
	User  string
}

func (n *node) mappingPath(service core.ServiceName) string {
	return filepath.Join(n.runDir, "ceph-users", string(service)+".json")
}

// readMapping returns the zero value if there is no usable record.
func (n *node) readMapping(service core.ServiceName) mapping {
	var m mapping
	text, err := os.ReadFile(n.mappingPath(service))
	if err != nil || json.Unmarshal(text, &m) != nil {
		return mapping{}
	}
	return m
}

// beforeStart fixes the user of an activation, and records it. A failure is only logged: it must not prevent the
// start, and a mapping without a record counts as one of the old user.
func (n *node) beforeStart(plan *helper.Plan) {
	if plan.Volume.Spec.LUN != "" {
		return
	}
	state, _ := n.cluster.Watch()
	if n.mustSwitch(&state) && !n.mayKeepUser(&state) { // the old user may be deleted at any moment
		if err := n.switchUser(&state); err != nil {
			n.log.Warn("can't switch to the new Ceph user", "err", err)
		}
	}
	plan.Volume.Ceph = plan.Volume.Ceph.Current()
	if plan.Restart || n.readMapping(plan.Service).Epoch == plan.Epoch { // an earlier mapping may still exist
		return
	}
	if err := n.writeMapping(plan.Service, mapping{Epoch: plan.Epoch, User: plan.Volume.Ceph.User}); err != nil {
		n.log.Warn("can't record the Ceph user of a volume", "service", string(plan.Service), "err", err)
	}
}

func (n *node) writeMapping(service core.ServiceName, m mapping) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	path := n.mappingPath(service)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, text, 0o600)
}

// report returns the node's user and the mappings that may need a former one. It reads only the run directory.
func (n *node) report(user string) Report {
	// State is read after the user, so it contains every grant whose volume was mapped before the switch.
	state, _ := n.cluster.Watch()
	r := load(&state)
	report := Report{User: user}
	report.Problem, _ = n.problem.Load().(string)
	if r.Phase != phaseSwitched && r.Phase != phaseRetiring {
		return report
	}
	for _, svc := range cephServices(&state.Spec) {
		grant := state.Services[svc.Name].Grant
		if grant == nil || grant.Node != n.name {
			continue
		}
		if m := n.readMapping(svc.Name); m.Epoch != grant.Epoch || r.replaces(m.User) {
			report.OldMappings = append(report.OldMappings, svc.Name)
		}
	}
	return report
}

// userInUse returns this node's user, or "" if the node does not use Ceph.
func (n *node) userInUse(state *core.State) string {
	if !n.usesCeph(state) {
		return ""
	}
	user, _ := n.user.Get()
	return user
}
