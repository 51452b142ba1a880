package release

import (
	"context"
	"errors"
)

// force removes what did not stop in order. It cuts the FUSE connection, so that everything that
// hangs on it fails. Then it kills the mapper, unmounts and detaches. The node is clean after that,
// but the volume is not vacated. All of it stays within forceTimeout.
func (t *teardown) force(ctx context.Context) {
	t.step(context.WithoutCancel(ctx), "force", forceTimeout, func(ctx context.Context) error {
		errs := []error{t.abortRequests(ctx)}
		errs = append(errs, t.emptyCgroup(ctx, t.record.Cgroups.Mapper, forceTimeout/5))
		errs = append(errs, t.forceMounts(ctx))
		short, cancel := context.WithTimeout(ctx, forceTimeout/5)
		defer cancel()
		errs = append(errs, t.unmap(short), t.forceFuse(ctx))
		return errors.Join(errs...)
	})
	if !t.result.Contained { // a process may have hung on the connection, and can exit now
		t.contain(ctx, t.options.ContainTimeout)
	}
}

// cutStorage makes all requests to the volume fail, now and later. Requests of a kernel mapping
// that are on their way fail by themselves within a minute.
func (t *teardown) cutStorage(ctx context.Context) error {
	return errors.Join(t.abortRequests(ctx), t.forceFuse(ctx))
}

// abortRequests cuts the FUSE connection if it is still mounted.
func (t *teardown) abortRequests(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, forceTimeout/5)
	defer cancel()
	return t.devices.Abort(ctx, t.deviceQuery())
}

// forceMounts tries a normal unmount again, because nothing hangs on a connection that is cut. If
// that fails, it detaches the mounts.
func (t *teardown) forceMounts(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, forceTimeout/5)
	defer cancel()
	if t.unmount(short) == nil {
		return nil
	}
	mounts, err := t.volumeMounts()
	if err != nil {
		return err
	}
	short, cancel = context.WithTimeout(ctx, forceTimeout/5)
	defer cancel()
	var errs []error
	for i := len(mounts) - 1; i >= 0; i-- {
		errs = append(errs, t.mounts.Unmount(short, mounts[i].Path, true))
	}
	return errors.Join(errs...)
}

// forceFuse detaches the mapper's FUSE mount. That also cuts the connection, even where fusectl is
// not mounted.
func (t *teardown) forceFuse(ctx context.Context) error {
	mounted, err := t.fuseMounted()
	if err != nil || !mounted {
		return err
	}
	short, cancel := context.WithTimeout(ctx, forceTimeout/5)
	defer cancel()
	return t.mounts.Unmount(short, t.record.Storage.FuseDir, true)
}

func (t *teardown) fuseMounted() (bool, error) {
	mounts, err := t.mounts.List()
	for _, m := range mounts {
		if t.record.Storage.FuseDir != "" && m.Path == t.record.Storage.FuseDir {
			return true, err
		}
	}
	return false, err
}
