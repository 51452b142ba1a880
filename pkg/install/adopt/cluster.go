package adopt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// localCluster implements Cluster for one service, with keeponed on this node.
type localCluster struct {
	c       *console.Console
	service core.ServiceName
}

// Mount implements Cluster. keeponed keeps the volume mounted until the call is finished.
func (k localCluster) Mount(ctx context.Context, adoption string, size uint64, use func(ctx context.Context, mount string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	mounted, ended := make(chan string, 1), make(chan error, 1)
	go func() {
		ended <- k.c.Daemon.Call(ctx, volume.MethodCreate, volume.CreateRequest{Service: k.service, Size: size, Adoption: adoption}, func(line json.RawMessage) {
			var m volume.Mounted
			var p api.Progress
			if json.Unmarshal(line, &m) == nil && m.Mount != "" {
				mounted <- m.Mount
			} else if json.Unmarshal(line, &p) == nil && p.Text != "" {
				k.c.Printf("%7.2f s  %s\n", p.After.Seconds(), p.Text)
			}
		}, nil)
	}()
	var dir string
	select {
	case dir = <-mounted:
	case err := <-ended:
		if err == nil {
			err = errors.New("keeponed did not mount the volume")
		}
		return err
	}
	done := make(chan error, 1)
	go func() { done <- use(ctx, dir) }()
	select {
	case err := <-done:
		cancel(nil)
		<-ended // always an error: the call was cancelled
		return err
	case err := <-ended:
		cancel(fmt.Errorf("keeponed no longer mounts the volume: %w", err))
		return <-done
	}
}

// Mark implements Cluster.
func (k localCluster) Mark(ctx context.Context, adoption string, complete bool) error {
	err := k.c.CallAndFollow(ctx, volume.MethodCreate, volume.CreateRequest{Service: k.service, Adoption: adoption, Undone: !complete}, nil)
	var remote *rpc.Error
	if errors.As(err, &remote) && !remote.NotSent() { // keeponed began the job, so no node held the volume
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return err
}

// Start implements Cluster.
func (k localCluster) Start(ctx context.Context) error {
	k.c.AwaitCandidate(ctx, k.service)
	return k.request(ctx, core.RequestStart)
}

// Stop implements Cluster.
func (k localCluster) Stop(ctx context.Context) error { return k.request(ctx, core.RequestStop) }

func (k localCluster) request(ctx context.Context, kind core.RequestKind) error {
	answer, err := k.c.SendRequest(ctx, api.Request{Kind: kind, Service: k.service})
	if err == nil && answer.State == core.RequestOpen {
		err = fmt.Errorf("the request to %s service %s is %w", kind, k.service, api.ErrInProgress)
	}
	return err
}

const (
	resumeUnit = "keepone-adopt.service"
	unitDir    = "/etc/systemd/system"
)

// resumeText is the unit that continues an adoption after a reboot of this node.
const resumeText = `[Unit]
Description=Continue the adoption of a front-end by keepone
After=keeponed.service network-online.target
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
ExecStart=%s adopt --resume --service %s
Restart=on-failure
RestartSec=10

[Install]
WantedBy=multi-user.target
`

// Resume implements Cluster. On a node without systemd, the operator has to repeat the command.
func (k localCluster) Resume(ctx context.Context, on bool) error {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return nil
	}
	path := filepath.Join(unitDir, resumeUnit)
	if !on {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return nil
		}
		if _, err := program.Run(ctx, "systemctl", "disable", "--quiet", resumeUnit); err != nil {
			return err
		}
		return os.Remove(path)
	}
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("continue after a reboot: %w", err)
	}
	if err := atomicfile.Write(path, fmt.Appendf(nil, resumeText, binary, k.service), 0o644); err != nil {
		return fmt.Errorf("continue after a reboot: %w", err)
	}
	if _, err := program.Run(ctx, "systemctl", "enable", "--quiet", resumeUnit); err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncDir(filepath.Join(unitDir, "multi-user.target.wants")), atomicfile.SyncDir(unitDir))
}
