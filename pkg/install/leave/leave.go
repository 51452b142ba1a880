package leave

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// DefaultPath is the directory whose containers LXC starts when the machine boots.
const DefaultPath = "/var/lib/lxc"

const (
	// markFile marks a directory that this command has created. It contains the ID of the copy, once the service may have been stopped.
	markFile = "left-keepone"
	// lxcTimeout is the timeout for a command of LXC.
	lxcTimeout = 2 * time.Minute
)

// Options are the argument and the options of `keepone leave`.
type Options struct {
	Service   core.ServiceName
	Path      string // directory of LXC's containers
	KeepHooks bool   // don't remove keepone from OpenNebula, which may not respond
	Offline   bool   // stop the service before anything is copied
	Force     bool   // the container of an earlier departure is gone
}

// departure is one run of the command.
type departure struct {
	Options
	c      *console.Console
	dir    string // of the container
	copyID string // empty until the service is about to be stopped
}

// Run moves the container, or continues an interrupted move.
func Run(ctx context.Context, c *console.Console, o Options) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: run keepone leave as root", console.ErrRefused)
	}
	unlock, err := lock(o.Path)
	if err != nil {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	defer unlock()
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	d := &departure{Options: o, c: c, dir: filepath.Join(o.Path, string(o.Service))}
	mark, _ := os.ReadFile(filepath.Join(d.dir, markFile)) // without it, the command has not begun
	d.copyID = strings.TrimSpace(string(mark))
	if err := d.check(snapshot); err != nil {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	if err := d.move(ctx, snapshot); err != nil {
		return err
	}
	if err := d.start(ctx); err != nil {
		return fmt.Errorf("%w: the container is in %s, but does not start: %w. `%s` shows why", console.ErrFailed, d.dir, err, d.lxcLine("lxc-start --foreground"))
	}
	if err := d.awaitOned(ctx, snapshot.State.Spec.Service(o.Service)); err != nil {
		return fmt.Errorf("%w: the container runs in %s, but OpenNebula does not respond: %w. `%s` opens a shell in it", console.ErrFailed, d.dir, err, d.lxcLine("lxc-attach"))
	}
	c.Printf("Done: %s is a plain LXC container on %s, and keepone can't start its volume again. Nothing restarts it or the VMs if a machine fails.\n\n"+
		"`%s` opens a shell in it. To remove the rest of keepone, see /usr/share/doc/keepone/how-to/uninstall.md.\n",
		o.Service, snapshot.Facts.Self, d.lxcLine("lxc-attach"))
	if o.Path != DefaultPath {
		c.Notice("At boot, LXC starts only the containers in its lxc.lxcpath. Set that to %s in /etc/lxc/lxc.conf.", o.Path)
	}
	return nil
}

func (d *departure) has(name string) bool {
	_, err := os.Lstat(filepath.Join(d.dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

func (d *departure) request() volume.ExportRequest {
	return volume.ExportRequest{Service: d.Service, Dir: d.dir, Copy: volume.Copy{ID: d.copyID, ReplacesOther: d.Force}}
}

// lock keeps a second command from replacing the copy of the first.
func lock(path string) (unlock func(), err error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(errors.New("another `keepone leave` is running on this node"), dir.Close())
	}
	return func() { _ = dir.Close() }, nil
}

// move does everything but the start of the container.
func (d *departure) move(ctx context.Context, before api.Snapshot) error {
	d.nameOpenRepairs(before)
	inAdvance := !d.Offline && volume.CanCopyInAdvance(&before.State, d.Service, before.Facts.Self)
	plan := "%s stops, and is copied to %s on %s. It is unavailable during the whole copy"
	if inAdvance {
		plan = "%s is copied to %s on %s while it runs. It then stops, and is unavailable while the last changes are copied"
	}
	if err := d.c.Confirm(ctx, fmt.Sprintf(plan+", and VMs keep running. Afterwards it runs there without keepone: neither it nor the VMs are "+
		"restarted after a failure.", d.Service, d.dir, before.Facts.Self)); err != nil {
		return err
	}
	isFirstAttempt := !d.has(".")
	if inAdvance {
		if err := d.copyInAdvance(ctx, isFirstAttempt); err != nil {
			return err
		}
	}
	before, err := d.c.Snapshot(ctx) // the confirmation and the copy may have taken long
	if err != nil {
		return err
	}
	if err := d.check(before); err != nil {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	wasRunning := before.State.Services[d.Service].Grant != nil
	if wasRunning && d.removesHooks(&before.State) {
		if err := d.removeHooks(ctx); err != nil {
			return fmt.Errorf("%w. The service keeps running. --keep-hooks skips this step", err)
		}
	}
	d.copyID = cmp.Or(d.copyID, rand.Text()[:volume.CopyIDLength])
	if err := d.prepareDirectory(); err != nil {
		return err
	}
	epoch, err := d.stop(ctx, d.c)
	if err == nil {
		err = d.c.CallAndFollow(ctx, volume.MethodExport, d.request(), nil)
	}
	if err != nil {
		if isFirstAttempt && ctx.Err() == nil { // after Ctrl-C the copy continues
			d.removeUnusedDirectory()
		}
		return d.withWayBack(err, wasRunning)
	}
	if err := d.retire(ctx, epoch); err != nil {
		return fmt.Errorf("%w. The front-end is stopped, and no data is lost. Repeat the command", err)
	}
	return errors.Join(os.Rename(filepath.Join(d.dir, volume.ExportedConfig), filepath.Join(d.dir, "config")), atomicfile.SyncDir(d.dir))
}

// copyInAdvance copies a snapshot. The cloud stays protected meanwhile.
func (d *departure) copyInAdvance(ctx context.Context, isFirstAttempt bool) error {
	if err := d.prepareDirectory(); err != nil {
		return err
	}
	err := d.c.CallAttended(ctx, volume.MethodCopyInAdvance, d.request(), nil, "the copy is cancelled")
	if err == nil {
		return nil
	}
	if isFirstAttempt && ctx.Err() == nil {
		d.removeUnusedDirectory()
	}
	return fmt.Errorf("%w. keepone still runs the service. Repeat the command, with --offline if the volume can't be cloned", err)
}

// withWayBack adds to the error of a copy what to do, if this command has stopped the service.
func (d *departure) withWayBack(err error, wasRunning bool) error {
	if !wasRunning {
		return err
	}
	return fmt.Errorf("%w. Repeat the command. To stay with keepone instead, run `keepone service start %s`, and `keepone opennebula setup %[2]s`", err, d.Service)
}

func (d *departure) removeHooks(ctx context.Context) error {
	var done opennebula.SetupDone
	err := d.c.CallAndFollow(ctx, opennebula.MethodSetup, opennebula.SetupRequest{Service: d.Service, Remove: true}, &done)
	for _, text := range done.Did {
		d.c.Printf("%s\n", text)
	}
	return err
}

func (d *departure) prepareDirectory() error {
	if err := os.MkdirAll(d.dir, 0o750); err != nil {
		return err
	}
	return errors.Join(atomicfile.Write(filepath.Join(d.dir, markFile), []byte(d.copyID+"\n"), 0o644), atomicfile.SyncDir(d.Path))
}

// removeUnusedDirectory undoes prepareDirectory unless a copy has begun. No volume may have been retired for its ID.
func (d *departure) removeUnusedDirectory() {
	if !d.has(volume.ExportedRoot) { // a directory that stays does no harm
		_ = os.Remove(filepath.Join(d.dir, markFile))
		_ = os.Remove(d.dir)
	}
}

// stop returns the epoch of the service's last run, once the leader has confirmed that it is stopped. c prints the progress.
func (d *departure) stop(ctx context.Context, c *console.Console) (core.Epoch, error) {
	if _, err := c.SendRequest(ctx, api.Request{Kind: core.RequestStop, Service: d.Service}); err != nil {
		return 0, err
	}
	snapshot, err := d.c.Snapshot(ctx)
	service := snapshot.State.Services[d.Service]
	switch {
	case err != nil:
		return 0, err
	case !snapshot.Facts.Quorum || snapshot.State.Now < snapshot.Facts.StateTime:
		return 0, errors.New("this node can't confirm with the leader that the service is stopped")
	case service.Grant != nil:
		return 0, fmt.Errorf("%s has not stopped on %s", d.Service, service.Grant.Node)
	}
	return service.Epoch, checkDatabase(&snapshot.State, d.Service) // another operator may have rolled the volume back
}

// retire marks the volume. It fails if the service has run since the epoch of the copy, also just before the mark.
func (d *departure) retire(ctx context.Context, copied core.Epoch) error {
	request := d.request()
	request.Retire = true
	if err := d.c.CallAndFollow(ctx, volume.MethodExport, request, nil); err != nil {
		return err
	}
	quiet := *d.c // the service is usually stopped already
	quiet.Out = io.Discard
	epoch, err := d.stop(ctx, &quiet)
	if err == nil && epoch != copied {
		err = fmt.Errorf("somebody has started %s meanwhile, so the copy may be outdated", d.Service)
	}
	return err
}

func (d *departure) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lxcTimeout)
	defer cancel()
	_, err := program.Run(ctx, "lxc-start", "-P", d.Path, "-n", string(d.Service))
	return err
}

// lxcLine returns a command of LXC for the container, as an operator types it.
func (d *departure) lxcLine(command string) string {
	if d.Path != DefaultPath {
		command += " -P " + terminal.Printable(d.Path)
	}
	return command + " -n " + string(d.Service)
}
