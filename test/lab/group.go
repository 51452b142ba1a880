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
)

// Group is a cluster that several cases use, one after the other. A cluster of virtual machines is
// formed once, saved, and restored before each case. A cluster of namespaces continues as it is.
// After a failed case the next one gets a new cluster, because Ceph may be in any state then.
type Group struct {
	Name   string
	Nodes  int
	NoCeph bool
	Bonds  bool          // each machine has two cables to the switch of link 0
	Limit  time.Duration // of forming
	// Form makes the cluster. Ceph is not restored with virtual machines, so no image may be mapped
	// when it returns.
	Form func(ctx context.Context, t *T) (any, error)
	// Begin prepares what Form returned for a case. In namespaces it repairs what the last case
	// broke.
	Begin func(ctx context.Context, formed any) error
}

const (
	// caseSocket is in the work folder: a group's lab gets the names of cases there.
	caseSocket = "cases"
	// sharedBound is above the limit of each case that shares a cluster.
	sharedBound = 2 * time.Hour
	// The answers of a case.
	passed       = "passed"
	failedPrefix = "failed: "
)

func init() {
	Handle(Command{Name: "group", Help: "group NAME: form the cluster of a case's group, and run cases on it (used by go test)", InLab: runGroup})
}

// keepEnv tells the processes of a lab that logs of passed cases are kept too.
const keepEnv = "KEEPONE_LAB_KEEP"

// KeepsLogs reports whether the logs of passed cases are kept too.
func KeepsLogs() bool { return os.Getenv(keepEnv) != "" }

// SharedCluster runs the cases of one group. It is not safe for concurrent use.
type SharedCluster struct {
	host  *Host
	group *Group

	work   string // "" while there is no cluster
	stop   context.CancelFunc
	ended  chan error
	failed error // of a cluster of virtual machines: forming it again would take minutes for each case
	keep   string
}

// Share returns the cluster of a group. Run forms it when it needs it.
func (h *Host) Share(g *Group) *SharedCluster { return &SharedCluster{host: h, group: g} }

// Run runs a case on the cluster.
func (s *SharedCluster) Run(ctx context.Context, c Case) Result {
	r := newResult(c)
	if s.work == "" && s.failed == nil {
		if err := s.form(ctx, c); err != nil {
			err = fmt.Errorf("form the cluster %s: %w", s.group.Name, err)
			if c.Machines {
				s.failed = err
			}
			r.Logs = s.keep
			return r.end(time.Now(), err)
		}
	}
	if s.failed != nil {
		return r.end(time.Now(), fmt.Errorf("not run: %w", s.failed))
	}
	began := time.Now()
	answer, err := sendCommand(filepath.Join(s.work, caseSocket), sharedBound, []string{c.Name})
	switch {
	case err != nil || answer == "":
		err = errors.Join(errors.New("the lab ended during the case"), err)
	case answer != passed:
		err = reported(strings.TrimPrefix(answer, failedPrefix))
	}
	r = r.end(began, errors.Join(context.Cause(ctx), err))
	if r.OK {
		return r
	}
	s.keep = s.host.logs(c.Name, false)
	r.Err = errors.Join(r.Err, s.Close())
	r.Logs = s.keep
	return r
}

// form starts the group's lab, and returns when cases can be run on it.
func (s *SharedCluster) form(ctx context.Context, c Case) (err error) {
	if s.work, err = os.MkdirTemp("", workPrefix); err != nil {
		return fmt.Errorf("make work folder: %w", err)
	}
	s.keep = ""
	if s.host.Keep {
		s.keep = s.host.logs(s.group.Name, true)
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.ended = make(chan error, 1)
	go func() {
		s.ended <- s.host.RunInNamespaces(ctx, Invocation{Command: "group", Args: []string{c.Name}, Work: s.work, Keep: true})
	}()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for !present(filepath.Join(s.work, caseSocket)) {
		select {
		case err := <-s.ended:
			err = failure(ctx, s.work, errors.Join(errFailed, err))
			s.ended <- nil
			s.keep = s.host.logs(s.group.Name, false)
			return errors.Join(err, s.Close())
		case <-tick.C:
		}
	}
	return nil
}

// Close takes the cluster down. Its logs are kept if a case failed on it.
func (s *SharedCluster) Close() error {
	if s.work == "" {
		return nil
	}
	s.stop()
	err := <-s.ended
	work := s.work
	s.work = ""
	if err != nil {
		err = fmt.Errorf("take the cluster %s down: %w", s.group.Name, failure(context.Background(), work, err))
		s.keep = s.host.logs(s.group.Name, false)
	}
	if s.keep == "" {
		return errors.Join(err, os.RemoveAll(work))
	}
	return errors.Join(err, move(work, s.keep))
}

// runGroup is the program in the namespaces of a SharedCluster. It ends with ctx.
func runGroup(ctx context.Context, ns *Namespaces, args []string) error {
	return ns.logged(args, func(c Case, log io.Writer) (err error) {
		group := c.Group
		l, err := New(ctx, ns, Options{Nodes: group.Nodes, NoCeph: group.NoCeph, Machines: c.Machines, SlowMotion: c.allowsSlowMotion(), Bonds: group.Bonds, Log: log})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.end(ctx)) }()
		formed, err := group.form(ctx, l)
		if err == nil && c.Machines {
			err = l.Save(ctx)
		}
		if err != nil {
			return err
		}
		used := false
		server, err := serveCommands(filepath.Join(ns.Work, caseSocket), sharedBound, func(ctx context.Context, words []string) (string, error) {
			defer func() { used = true }()
			if err := l.runShared(ctx, cases[words[0]], formed, used); err != nil {
				return failedPrefix + err.Error(), nil
			}
			return passed, nil
		})
		if err != nil {
			return err
		}
		<-ctx.Done()
		return server.close()
	})
}

// form makes the cluster within the group's limit.
func (g *Group) form(ctx context.Context, l *Lab) (any, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, g.Limit, fmt.Errorf("it took longer than %v", g.Limit))
	defer cancel()
	formed, err := g.Form(ctx, &T{Lab: l})
	if err != nil {
		return nil, errors.Join(err, context.Cause(ctx))
	}
	return formed, nil
}

// runShared runs one case of a group. used is true after the first one.
func (l *Lab) runShared(ctx context.Context, c Case, formed any, used bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.Limit, fmt.Errorf("the case took longer than %v", c.Limit))
	defer cancel()
	l.Logf("== %s", c.Name)
	var err error
	if used && c.Machines {
		err = l.Restore(ctx)
	}
	if err == nil {
		err = c.Group.Begin(ctx, formed)
	}
	if err == nil {
		err = c.Run(ctx, &T{Lab: l, Formed: formed})
	}
	if err != nil {
		err = errors.Join(context.Cause(ctx), err)
		l.Logf("failed: %v", err)
	}
	return err
}
