//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/driver/apparmor"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/volume/confinement"
)

// runAppArmor executes a confinement.Job. It stops when the daemon closes its input.
func runAppArmor(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	in := bufio.NewReader(stdin)
	var job confinement.Job
	if err := helper.ReadOrder(in, &job); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, confinement.JobTimeout)
	defer cancel()
	go func() { // returns with the caller
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	result, err := prepareProfiles(ctx, apparmor.Local(), job)
	if err != nil {
		result.Failure = fault.AsFailure(err)
	}
	return json.NewEncoder(stdout).Encode(result)
}

// prepareProfiles compiles the profiles that the job's containers would get with the config that keepone writes.
func prepareProfiles(ctx context.Context, node apparmor.Node, job confinement.Job) (confinement.Result, error) {
	var result confinement.Result
	accepts, err := lxc.AcceptsAppArmor()
	if err != nil {
		return result, err
	}
	if !accepts {
		return confinement.Result{Unsupported: true}, nil
	}
	unlock, err := node.Lock()
	if err != nil {
		return result, err
	}
	defer unlock()
	source, err := lxc.GenerateProfile(ctx, filepath.Join(node.Store, "lxc"), debian.ContainerConfig)
	if err != nil {
		return result, err
	}
	var errs []error
	if job.Prune {
		errs = append(errs, node.KeepOnly(job.Dirs))
	}
	for _, dir := range job.Dirs {
		compiled, err := node.Prepare(ctx, dir, source.For(dir))
		errs = append(errs, err)
		if compiled {
			result.Compiled = append(result.Compiled, dir)
		}
	}
	return result, errors.Join(errs...)
}
