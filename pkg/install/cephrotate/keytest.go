package cephrotate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

// requestTimeout is the timeout of one request to Ceph in a test, including the connection.
const requestTimeout = 20 * time.Second

// keyChecks are the parts of the node that a new key must work with.
type keyChecks struct {
	// library sends one request to Ceph on a new connection as the user.
	library func(ctx context.Context, user, keyring string, r helper.Request) (helper.Response, error)
	// kernel returns an error if the kernel can't map a volume with a key of the type.
	kernel func(context.Context, cephconf.KeyType) error
}

func realChecks(helpers helper.Helpers, settings storage.Ceph) keyChecks {
	return keyChecks{
		library: func(ctx context.Context, user, keyring string, r helper.Request) (helper.Response, error) {
			ctx, cancel := clock.WithTimeout(ctx, requestTimeout+time.Second)
			defer cancel()
			candidate := settings.Current()
			candidate.User = user
			candidate.Keyring = keyring
			control := helper.NewControl(helpers, candidate)
			defer control.Close()
			r.Limit = requestTimeout
			return control.Do(ctx, r)
		},
		kernel: func(ctx context.Context, keyType cephconf.KeyType) error {
			if err := dmcache.CheckKernel(ctx, nil); err != nil { // it loads the modules
				return err
			}
			return cephconf.CheckKernel(keyType)
		},
	}
}

// test returns an error unless this node could switch to a user, and could then take over and cut off every volume.
func (n *node) test(ctx context.Context, state *core.State, user, key string) error {
	if err := checkFiles(n.nodeFile, user, n.keyringPath(user)); err != nil {
		return err
	}
	if err := n.testKernel(ctx, state, key); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(n.runDir, "ceph-key-test-")
	if err != nil {
		return fmt.Errorf("create temporary directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	keyring := filepath.Join(dir, "keyring")
	if err := writeKeyring(keyring, user, key); err != nil {
		return err
	}
	if err := n.testLibrary(ctx, state, user, keyring); err != nil {
		return err
	}
	n.tested.Store(user)
	return nil
}

// testKernel checks the key's type if a service would be mapped by the kernel here. With the mapper "auto", the node
// falls back to the library.
func (n *node) testKernel(ctx context.Context, state *core.State, key string) error {
	keyType, err := cephconf.TypeOfKey(key)
	if err != nil {
		return err
	}
	for _, svc := range cephServices(&state.Spec) {
		if svc.Volume.Mapper != core.MapperKernel || !state.Spec.MayHold(n.name, svc.Name) {
			continue
		}
		if err := n.checks.kernel(ctx, keyType); err != nil {
			return fmt.Errorf(`%w, and %s has mapper = "krbd": set mapper = "auto" in its [service.volume]`, err, svc.Name)
		}
		return nil
	}
	return nil
}

// testLibrary runs the readiness check of each volume as the new user, and compares its permissions with the current user's.
func (n *node) testLibrary(ctx context.Context, state *core.State, user, keyring string) error {
	survey := helper.Request{Survey: &storage.Survey{}}
	for _, svc := range cephServices(&state.Spec) {
		survey.Survey.Volumes = append(survey.Survey.Volumes, svc.Volume)
	}
	oldUser, oldKeyring := n.user.Get()
	before, oldErr := n.checks.library(ctx, oldUser, oldKeyring, survey)
	after, err := n.checks.library(ctx, user, keyring, survey)
	neitherWorks := err != nil && oldErr != nil && ctx.Err() == nil
	switch {
	case neitherWorks && !n.mayHoldVolume(state):
		return nil // a witness need not reach Ceph
	case err != nil:
		return err
	case after.Survey == nil:
		return errors.New("the storage helper sent an empty response")
	}
	if oldErr == nil && before.Survey != nil {
		if lost := lostPermission(before.Survey.Access, after.Survey.Access); lost != "" {
			return fmt.Errorf("client.%s may not %s, which client.%s may: give both users the same caps", user, lost, oldUser)
		}
	}
	for _, volume := range survey.Survey.Volumes {
		_, err := n.checks.library(ctx, user, keyring, helper.Request{Check: &helper.Check{Volume: volume}})
		var failure *fault.Failure
		isNotCreatedYet := errors.As(err, &failure) && failure.Code == fault.CodeImageMissing
		if err != nil && !isNotCreatedYet {
			return err
		}
	}
	return nil
}

// lostPermission returns an optional permission that only the old user has, or "".
func lostPermission(before, after ceph.Access) string {
	switch {
	case before.MarksDown && !after.MarksDown:
		return "mark OSDs down"
	case before.FixesBlocklist && !after.FixesBlocklist:
		return "remove entries from the blocklist"
	}
	return ""
}
