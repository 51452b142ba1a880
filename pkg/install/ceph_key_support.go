package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// probeTimeout is the timeout for a local program that checks the kernel or the library.
const probeTimeout = 10 * time.Second

var (
	errNoModule   = errors.New("its kernel has no module rbd")
	errOldLibrary = errors.New("the key is too new")
)

// kernelProblem returns why this node's kernel can't map images with a user's key, or nil if it can. It loads the
// module rbd only for a type of key that some kernels lack.
func kernelProblem(ctx context.Context, keyring, user string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	keyType, isNew := cephconf.NewKeyType(keyring, user)
	if _, err := os.Stat("/sys/module/rbd"); err != nil {
		modprobe := []string{"modprobe", "--dry-run", "rbd"}
		if isNew {
			modprobe = []string{"modprobe", "rbd"}
		}
		_, err := program.Run(ctx, modprobe...)
		if ctx.Err() != nil {
			return fmt.Errorf("the module rbd could not be checked: %w", err)
		}
		if err != nil {
			return errNoModule
		}
	}
	if !isNew {
		return nil
	}
	return cephconf.CheckKernel(keyType)
}

// mapperNotice says whether and how this node would map the image of a service. It returns "" if the cluster document
// already says so. problem is the result of kernelProblem.
func mapperNotice(service core.ServiceSpec, problem error) string {
	isAuto := service.Volume.Mapper == core.MapperAuto
	switch {
	case isAuto && problem == nil:
		return fmt.Sprintf("This node will map the image of %s with krbd, because its kernel has the module rbd and can use the Ceph key.", service.Name)
	case isAuto:
		return fmt.Sprintf("This node will map the image of %s with librbd, because %v.", service.Name, problem)
	case problem == nil:
		return ""
	}
	advice := `set mapper = "auto" in [service.volume]`
	if _, isKey := errors.AsType[*cephconf.UnsupportedError](problem); isKey {
		advice = cephconf.KernelAdvice
	}
	return fmt.Sprintf("This node can't run %s with krbd, because %v: %s.", service.Name, problem, advice)
}

// reportMapper prints the mapperNotice of a service that may use the kernel's client. It prints nothing on a node
// that has no key yet.
func reportMapper(ctx context.Context, c *console.Console, ceph config.Ceph, service core.ServiceSpec) {
	mayUseKernel := service.Volume.Mapper == core.MapperKernel || service.Volume.Mapper == core.MapperAuto
	if !mayUseKernel || !isFile(ceph.Keyring) {
		return
	}
	if notice := mapperNotice(service, kernelProblem(ctx, ceph.Keyring, ceph.User)); notice != "" {
		c.Notice("%s", notice)
	}
}

// reportMemberKey prints whether the library and the kernel of a joining node can use keepone's Ceph key.
func reportMemberKey(ctx context.Context, c *console.Console, node config.NodeFile, cluster core.Spec) {
	if own := cluster.Node(node.Name); own != nil && own.Witness {
		return
	}
	if err := libraryProblem(ctx, node.Ceph.Keyring, node.Ceph.User); err != nil {
		c.Notice("This node can't use Ceph yet: %v.", err)
	}
	for _, service := range cluster.Services {
		if len(service.Nodes) == 0 || slices.Contains(service.Nodes, node.Name) {
			reportMapper(ctx, c, node.Ceph, service)
		}
	}
}

// libraryProblem returns an error if this node's Ceph is too old for a key in the keyring. ceph-authtool reads the
// file with the library's code, and needs no cluster.
func libraryProblem(ctx context.Context, keyring, user string) error {
	if _, err := cephconf.TypeInKeyring(keyring, user); err != nil {
		return nil //nolint:nilerr // no version could use this file, and the first connection says why
	}
	cause := cephconf.ExplainLibrary(keyring)
	if cause == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := program.Output(ctx, "ceph-authtool", keyring, "--list")
	if failed, hasRun := errors.AsType[*program.Error](err); hasRun && failed.Code > 0 {
		return cause
	}
	return nil // if the program has not run, the first connection shows the problem
}

// explainLibrary returns the libraryProblem that has caused an error of one of Ceph's programs, or else the error itself.
func explainLibrary(ctx context.Context, err error, client cephcli.Client) error {
	if cause := libraryProblem(ctx, client.Keyring, client.User); cause != nil {
		return fmt.Errorf("%w: %w", errOldLibrary, cause)
	}
	return err
}
