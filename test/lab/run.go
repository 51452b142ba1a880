package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/internal/results"
)

// Files that a case leaves in its work folder.
const (
	summaryFile = "summary"
	reasonFile  = "reason" // why it failed
	// ResultFolder has what people may look at after the run, such as pictures. It is copied to BinDir.
	ResultFolder = "results"
)

// Result is the outcome of a case.
type Result struct {
	results.Case
	Err error
}

// ResultOf returns the result of a case that has not begun. err may be a Skip.
func ResultOf(c Case, err error) Result { return newResult(c).end(time.Now(), err) }

func newResult(c Case) Result { return Result{Case: results.Case{Name: c.Name}} }

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

func init() {
	Handle(Command{Name: "case", Help: "case NAME: run one case (used by go test)", InLab: runCase})
}

// RunCase runs a case in a lab of its own. The work folder of a failed case is kept, and with
// h.Keep that of each case.
func (h *Host) RunCase(ctx context.Context, c Case) Result {
	r := newResult(c)
	began := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, c.Limit, fmt.Errorf("the case took longer than %v", c.Limit))
	defer cancel()
	var err error
	if c.OnHost != nil {
		err = c.OnHost(ctx, h)
	} else {
		err = h.runInLab(ctx, c, &r)
	}
	return r.end(began, err)
}

// end completes the result with the outcome and the time.
func (r Result) end(began time.Time, err error) Result {
	r.Seconds = seconds(time.Since(began))
	var skip Skip
	if errors.As(err, &skip) {
		r.Skipped = skip.Error()
		return r
	}
	r.OK, r.Err, r.Broken = err == nil, err, errors.Is(err, ErrBroken)
	return r
}

// runInLab works in a temporary folder, because its path is short and its disk is fast.
func (h *Host) runInLab(ctx context.Context, c Case, r *Result) error {
	work, err := os.MkdirTemp("", workPrefix)
	if err != nil {
		return fmt.Errorf("make work folder: %w", err)
	}
	if c.Frontend() != "" {
		if err := PrepareRealFrontend(ctx, work); err != nil {
			return errors.Join(err, os.RemoveAll(work))
		}
	}
	if c.Prepare != nil {
		if err := c.Prepare(ctx, h, work); err != nil {
			return errors.Join(err, os.RemoveAll(work))
		}
	}
	var cpu time.Duration
	err = failure(ctx, work, h.RunInNamespaces(ctx, Invocation{Command: "case", Args: []string{c.Name}, Work: work, Keep: true, CPU: &cpu}))
	r.CPU = seconds(cpu)
	text, _ := os.ReadFile(filepath.Join(work, summaryFile)) // most cases have none
	r.Summary = string(text)
	err = errors.Join(err, copyResults(filepath.Join(work, ResultFolder), h.BinDir))
	if err == nil && !h.Keep {
		return os.RemoveAll(work)
	}
	r.Logs = h.logs(c.Name, err == nil)
	return errors.Join(err, move(work, r.Logs))
}

// copyResults copies the files of a folder, if it exists.
func copyResults(from, to string) error {
	files, _ := os.ReadDir(from) // most cases have none
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(from, file.Name()))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, file.Name()), content, 0o644)
		}
		if err != nil {
			return fmt.Errorf("keep results: %w", err)
		}
	}
	return nil
}

// logs returns the folder in which the work folder of a case or group is kept.
func (h *Host) logs(name string, ok bool) string {
	name = strings.ReplaceAll(name, "/", "-")
	if ok {
		name += "-passed"
	}
	return filepath.Join(h.BinDir, "lab-logs", name)
}

// failure returns err with the reason that the process in the lab's namespaces wrote down.
func failure(ctx context.Context, work string, err error) error {
	if err == nil {
		return nil
	}
	if text, readErr := os.ReadFile(filepath.Join(work, reasonFile)); readErr == nil && len(text) > 0 {
		err = reported(text)
	}
	if ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	return err
}

// reported is an error of another process, of which only the text is known.
type reported string

func (r reported) Error() string { return string(r) }

// Is reports whether the other process returned ErrBroken.
func (r reported) Is(target error) bool {
	return target == ErrBroken && strings.Contains(string(r), ErrBroken.Error()) //nolint:errorlint // this is errors.Is
}

// move renames, or copies if the two paths are on different file systems.
func move(from, to string) error {
	if err := errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o755)); err != nil {
		return fmt.Errorf("keep logs: %w", err)
	}
	if os.Rename(from, to) == nil {
		return nil
	}
	sockets, _ := filepath.Glob(filepath.Join(from, "ceph", "*.asok"))
	for _, socket := range sockets { // they can't be copied
		_ = os.Remove(socket)
	}
	if err := errors.Join(os.CopyFS(to, os.DirFS(from)), os.RemoveAll(from)); err != nil {
		return fmt.Errorf("keep logs: %w", err)
	}
	return nil
}

// runCase is the program in the namespaces of RunCase.
func runCase(ctx context.Context, ns *Namespaces, args []string) error {
	return ns.logged(args, func(c Case, log io.Writer) (err error) {
		l, err := New(ctx, ns, Options{
			Nodes: c.Nodes, NoCeph: c.NoCeph, CephSpread: c.CephSpread, CephNodes: c.CephNodes, CephOnDisk: c.CephOnDisk, CephTiming: c.CephTiming, LogWriters: c.LogWriters,
			Machines: c.Machines, SlowMotion: c.allowsSlowMotion(), Bonds: c.Bonds, Programs: c.Programs, Log: log,
			OnlyAPI: c.OnlyAPI, Frontend: c.Frontend(),
		})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.end(ctx)) }()
		if err = c.Run(ctx, &T{Lab: l}); err != nil {
			l.Logf("failed: %v", err)
		}
		return err
	})
}

// logged runs do with the case that args name and the lab's log, and leaves the reason of a failure
// for the process outside of the namespaces.
func (ns *Namespaces) logged(args []string, do func(c Case, log io.Writer) error) error {
	if len(args) != 1 || cases[args[0]].Run == nil {
		return fmt.Errorf("%w: no case %q", ErrUsage, args)
	}
	log, err := os.Create(filepath.Join(ns.Work, "lab.log"))
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer log.Close()
	if err := do(cases[args[0]], log); err != nil {
		return errors.Join(errFailed, os.WriteFile(filepath.Join(ns.Work, reasonFile), []byte(err.Error()), 0o600))
	}
	return nil
}

// errFailed ends a process that has already reported what failed.
var errFailed = exitCode(1)

// end takes the lab down, also after ctx has ended.
func (l *Lab) end(ctx context.Context) error {
	if err := l.Down(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("take the lab down: %w", err)
	}
	return nil
}
