package adopt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// Zone is an OpenNebula HA zone that is adopted. See docs/dev/decisions/0045-adopt-zone.md.
type Zone struct {
	ID      int
	Servers []Server // ordered by ID
	Source  int      // ID of the server that is copied
}

// Server is a server of a zone.
type Server struct {
	ID     int    // SERVER_ID
	Name   string // in the zone's list of servers
	Target string // user and host, as for ssh
}

func (s Server) String() string { return fmt.Sprintf("server %d (%s)", s.ID, s.Name) }

// source returns the server that is copied.
func (z Zone) source() Server {
	return z.Servers[slices.IndexFunc(z.Servers, func(s Server) bool { return s.ID == z.Source })]
}

// majority returns how many servers can elect a leader and accept writes.
func (z Zone) majority() int { return len(z.Servers)/2 + 1 }

// hasServers reports whether the zone consists of exactly the servers of a pool.
func (z Zone) hasServers(pool []poolServer) bool {
	return slices.EqualFunc(z.Servers, pool, func(s Server, p poolServer) bool { return s.ID == p.ID })
}

func (z Zone) names() string {
	var names []string
	for _, s := range z.Servers {
		names = append(names, s.Name)
	}
	return strings.Join(names, ", ")
}

// machineOf returns the connection to a server. Each server has its own key and host keys. Those of the server
// that the operator named are in the adoption's directory, as for a single front-end.
func machineOf(s Server, named Machine) Machine {
	if s.Target == named.Target {
		return named
	}
	return Machine{Target: s.Target, Dir: filepath.Join(named.Dir, fmt.Sprint("server-", s.ID))}
}

// server returns the connection to a server of the zone.
func (a *Adoption) server(s Server) Machine {
	return machineOf(s, Machine{Target: a.Target, Dir: a.Dir})
}

// machine returns the old machine that is copied.
func (a *Adoption) machine() Machine {
	if a.Zone != nil {
		return a.server(a.Zone.source())
	}
	return Machine{Target: a.Target, Dir: a.Dir}
}

// machines returns all old machines: the single front-end, or the servers of the zone in the order of Zone.Servers.
func (a *Adoption) machines() []Machine {
	if a.Zone == nil {
		return []Machine{a.machine()}
	}
	var all []Machine
	for _, s := range a.Zone.Servers {
		all = append(all, a.server(s))
	}
	return all
}

// disconnect closes the shared SSH connections.
func (a *Adoption) disconnect() {
	for _, m := range a.machines() {
		m.Close()
	}
}

// onEach calls do for all old machines at once, so that an unreachable one delays no other. It returns the result of
// each, in the order of machines. An error of a server begins with the server's name.
func (a *Adoption) onEach(do func(Machine) error) []error {
	machines := a.machines()
	results := make([]error, len(machines))
	var running sync.WaitGroup
	for i, m := range machines {
		running.Go(func() {
			results[i] = do(m)
			if results[i] != nil && a.Zone != nil {
				results[i] = fmt.Errorf("%s: %w", a.Zone.Servers[i], results[i])
			}
		})
	}
	running.Wait()
	return results
}

// runOnAll runs a command of old.sh on all old machines. It succeeds only if each of them confirms it.
func (a *Adoption) runOnAll(ctx context.Context, command string) error {
	return errors.Join(a.runOnEach(ctx, command)...)
}

// runOnEach runs a command of old.sh on all old machines, and returns the result of each.
func (a *Adoption) runOnEach(ctx context.Context, command string) []error {
	return a.onEach(func(m Machine) error {
		_, err := m.runScript(ctx, command)
		return err
	})
}

// runWhereInstalled is like runOnEach, but succeeds on a machine that has no record of an adoption.
func (a *Adoption) runWhereInstalled(ctx context.Context, command string) []error {
	results := a.runOnEach(ctx, command)
	for i, err := range results {
		if errors.Is(err, errNotInstalled) {
			results[i] = nil
		}
	}
	return results
}

// exceptChecked joins the results of an undo or a commit, without the unreachable servers that the operator has
// named. Such a server is harmless: it is disabled, or keepone's front-end has stopped.
func (a *Adoption) exceptChecked(results []error) error {
	for i, err := range results {
		if a.Zone == nil || !errors.Is(err, ErrUnreachable) {
			continue
		}
		s := a.Zone.Servers[i]
		if slices.Contains(a.Checked, s.Name) {
			a.Say("%s is unreachable, and is skipped. Its front-end may stay disabled: `sh %s state` there shows that", s, oldPath)
			results[i] = nil
		} else {
			results[i] = fmt.Errorf("%w. The reachable servers have run the command. If this one is gone permanently, add --checked %s", err, shell.QuoteIfNeeded(s.Name))
		}
	}
	return errors.Join(results...)
}
