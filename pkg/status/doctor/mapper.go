package doctor

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// modulesTimeout is the timeout for loading the kernel's modules. It is separate from Ceph's timeouts, so that a node
// whose modprobe is slow can still cut off a holder.
const modulesTimeout = 10 * time.Second

// Mapper is the client with which a node would map an image. Its JSON keys are part of the node protocol.
type Mapper struct {
	Name string // core.MapperKernel or core.MapperLibrary
	// Reason is why the node does not use the kernel's client although the mapper is core.MapperAuto.
	Reason string `json:",omitempty"`
}

// kernelClient checks whether this node's kernel can map images with keepone's key.
type kernelClient struct {
	host      Host
	user      func() (name, keyring string) // nil: the key is not checked
	checkType func(cephconf.KeyType) error

	balancesReads atomic.Bool // according to the last check of Ceph

	mu      sync.Mutex
	last    kernelCheck
	content [sha256.Size]byte // digest of the keyring at the last check
}

var errReadBalancer = errors.New("the kernel does not support the pg-upmap-primary entries of Ceph's read balancer, which `ceph osd dump` lists")

// kernelCheck is a result of kernelClient.check.
type kernelCheck struct {
	at      time.Time // zero: not checked yet
	keyType cephconf.KeyType
	err     error
}

// isCurrent reports whether the result can be used instead of a new check. isNeeded is true if the node has no other
// client to fall back on.
func (c kernelCheck) isCurrent(keyType cephconf.KeyType, age time.Duration, isNeeded bool) bool {
	switch {
	case c.at.IsZero() || c.keyType != keyType:
		return false
	case c.err == nil:
		return true // another kernel needs a reboot, and with it a new daemon
	case isUnsupported(c.err):
		return age <= checkEvery // some kernels log each refusal
	}
	return !isNeeded && age <= waitingEvery
}

func isUnsupported(err error) bool {
	_, is := errors.AsType[*cephconf.UnsupportedError](err)
	return is
}

// check returns why the kernel can't map images, or nil if it can. It reads the key's type at each call.
func (k *kernelClient) check(ctx context.Context, isNeeded bool) error {
	if k.balancesReads.Load() {
		return errReadBalancer
	}
	keyType, isNew := k.keyType()
	k.mu.Lock()
	last := k.last
	k.mu.Unlock()
	if last.isCurrent(keyType, clock.Since(ctx, last.at), isNeeded) {
		return last.err
	}
	ctx, cancel := clock.WithTimeout(ctx, modulesTimeout)
	defer cancel()
	err := k.host.MapsVolumes(ctx)
	if err == nil && isNew {
		err = k.checkType(keyType)
	}
	if ctx.Err() == nil { // a timeout says nothing about the kernel
		k.mu.Lock()
		defer k.mu.Unlock()
		k.last = kernelCheck{at: clock.Now(ctx), keyType: keyType, err: err}
	}
	return err
}

func (k *kernelClient) keyType() (t cephconf.KeyType, isNew bool) {
	if k.user == nil {
		return 0, false
	}
	name, keyring := k.user()
	return cephconf.NewKeyType(keyring, name)
}

// forget makes the next check query the kernel again.
func (k *kernelClient) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = kernelCheck{}
}

// keyringChanged reports whether the keyring's content differs from that at the last call.
func (k *kernelClient) keyringChanged() bool {
	if k.user == nil {
		return false
	}
	_, keyring := k.user()
	data, _ := os.ReadFile(keyring) // the next connection reports an error
	content := sha256.Sum256(data)
	k.mu.Lock()
	defer k.mu.Unlock()
	changed := content != k.content
	k.content = content
	return changed
}

// choose returns the client with which this node would map the volume. It returns an error if that client
// would fail.
func (k *kernelClient) choose(ctx context.Context, volume core.VolumeSpec) (Mapper, error) {
	switch volume.Mapper {
	case core.MapperAuto:
		if err := k.check(ctx, false); err != nil {
			return Mapper{Name: core.MapperLibrary, Reason: err.Error()}, k.checkLibraryDevices()
		}
		return Mapper{Name: core.MapperKernel}, nil
	case core.MapperKernel:
		return Mapper{Name: core.MapperKernel}, withMapperAdvice(k.check(ctx, true))
	}
	return Mapper{Name: volume.Mapper}, nil
}

// checkLibraryDevices returns an error if the node can't fall back on librbd. No operator has chosen that client, so
// it may never have been used here.
func (k *kernelClient) checkLibraryDevices() error {
	if err := k.host.HasLibraryDevices(); err != nil {
		return fmt.Errorf("it can't use krbd, and librbd needs the kernel modules fuse and loop: %w", err)
	}
	return nil
}

// withMapperAdvice adds what to do to the reason why the kernel can't map an image. nil stays nil.
func withMapperAdvice(err error) error {
	switch {
	case err == nil:
		return nil
	case isUnsupported(err):
		return fmt.Errorf("krbd would fail, because %w: %s", err, cephconf.KernelAdvice)
	}
	return fmt.Errorf(`%w; with mapper = "auto" in [service.volume] this node would use librbd`, err)
}

// withKeyProblem returns the text of an error of Ceph, followed by the kernel's refusal of the key if there is one. A
// node that is too old for a key often needs both a new library and a new kernel.
func withKeyProblem(cephErr, kernelErr error) string {
	if isUnsupported(kernelErr) {
		return fmt.Sprintf("%v. Also, %v", cephErr, kernelErr)
	}
	return cephErr.Error()
}

// FollowKey makes the checks follow the key of keepone's Ceph user. user returns its current name, without "client.",
// and the path of its keyring. Call FollowKey before Watch.
func (s *Storage) FollowKey(user func() (name, keyring string)) { s.kernel.user = user }

// Mapper returns the client with which a start on this node maps the volume. The result is that of the readiness
// check, unless the key's type has changed since.
func (s *Storage) Mapper(ctx context.Context, volume core.VolumeSpec) Mapper {
	if volume.Mapper != core.MapperAuto {
		return Mapper{Name: volume.Mapper}
	}
	mapper, _ := s.kernel.choose(ctx, volume) // the start reports a missing device itself
	return mapper
}

// chosenMappers returns this node's client for each service that leaves the choice to the nodes.
func (s *Storage) chosenMappers(ctx context.Context, state core.State) map[core.ServiceName]Mapper {
	chosen := map[core.ServiceName]Mapper{}
	for _, svc := range state.Spec.Services {
		if svc.Volume.Mapper == core.MapperAuto {
			chosen[svc.Name] = s.Mapper(ctx, svc.Volume)
		}
	}
	return chosen
}

// mappers shows which client each node has chosen. The check of its storage reports a client that would fail.
func (e *examination) mappers() {
	for _, name := range slices.Sorted(maps.Keys(e.found)) {
		for _, svc := range e.state.Spec.Services {
			mapper, isChosen := e.found[name].Mappers[svc.Name]
			if isChosen && e.state.Spec.MayHold(name, svc.Name) {
				e.add(name, "mapper of "+string(svc.Name), "", describeMapper(mapper, svc.Volume))
			}
		}
	}
}

func describeMapper(mapper Mapper, volume core.VolumeSpec) string {
	switch {
	case mapper.Name == core.MapperKernel:
		return "krbd, because the kernel has the module rbd and can use the Ceph key"
	case volume.Cache != (core.CacheSpec{}):
		return mapper.Name + " without the read cache, because " + mapper.Reason
	}
	return mapper.Name + ", because " + mapper.Reason
}
