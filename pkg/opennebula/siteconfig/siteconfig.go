// Package siteconfig checks the settings of an OpenNebula that matter once it runs in a container that moves, and corrects
// those that have only one right value. It never replaces a value that an operator has chosen, and restarts nothing.
package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// API is the part of oned.Client that is used here.
type API interface {
	Version(ctx context.Context) (string, error)
	Hosts(ctx context.Context) ([]oned.Host, error)
	Endpoints(ctx context.Context) (oned.Endpoints, error)
	Networks(ctx context.Context) ([]oned.Network, error)
	CephDatastores(ctx context.Context) ([]oned.CephDatastore, error)
	SetBridgeList(ctx context.Context, datastore int, hosts []string) error
}

// Site is a front-end whose container runs on this node.
type Site struct {
	Spec    core.Spec
	Service core.ServiceSpec
	Node    core.NodeName // this one
	API     API
	Files   oned.Files
	// Resolve looks a name up on this node, which stands for OpenNebula's hosts.
	Resolve func(ctx context.Context, name string) ([]netip.Addr, error)
	// RunOnHost runs a shell script on a host of OpenNebula as oneadmin, and returns its output.
	RunOnHost func(ctx context.Context, host, script string) ([]byte, error)
}

// severity says how a finding is shown.
type severity int

const (
	isFine severity = iota
	isNote          // an operator should read it, but it may be intended
	isBad
)

// finding is the result of one check.
type finding struct {
	what     string
	severity severity
	text     string
	// fix corrects the problem, and returns sentences about the change. It is nil if an operator has to decide.
	fix func(ctx context.Context) (string, error)
}

func fine(what, format string, args ...any) finding {
	return finding{what: what, severity: isFine, text: fmt.Sprintf(format, args...)}
}

func note(what, format string, args ...any) finding {
	return finding{what: what, severity: isNote, text: fmt.Sprintf(format, args...)}
}

func bad(what, format string, args ...any) finding {
	return finding{what: what, severity: isBad, text: fmt.Sprintf(format, args...)}
}

// unchecked returns the finding for facts that can't be read.
func unchecked(what string, err error) finding { return note(what, "not checked: %v", err) }

func (f finding) withFix(fix func(context.Context) (string, error)) finding {
	f.fix = fix
	return f
}

// topics returns the checks. Each one reads its own facts, so that it sees the fixes of the earlier ones.
func (s *Site) topics() []func(context.Context) []finding {
	return []func(context.Context) []finding{
		s.checkDatabase, s.checkUnits, s.checkHostName, s.checkMonitorAddress, s.checkOneGate, s.checkBridgeLists, s.checkNames, s.checkBridge,
		s.checkGroupPriority,
	}
}

// Check returns the results of all checks. It changes nothing. It returns an error if oned or the container does not respond.
func (s *Site) Check(ctx context.Context) ([]api.Check, error) {
	site, guard := s.guarded()
	var all []finding
	for _, topic := range site.topics() {
		all = append(all, topic(ctx)...)
	}
	if guard.err != nil {
		return nil, fmt.Errorf("check OpenNebula's settings: %w", guard.err)
	}
	return s.checks(all), nil
}

// CheckBridge returns only the problems with the service's bridge.
func (s *Site) CheckBridge(ctx context.Context) ([]api.Check, error) {
	site, guard := s.guarded()
	problems := slices.DeleteFunc(site.checkBridge(ctx), func(f finding) bool { return f.severity == isFine })
	if guard.err != nil {
		return nil, guard.err
	}
	return s.checks(problems), nil
}

func (s *Site) checks(findings []finding) []api.Check {
	var all []api.Check
	for _, f := range findings {
		check := api.Check{What: f.what, OK: f.severity != isBad, Note: f.severity == isNote, Text: f.text}
		if f.fix != nil {
			check.Text += fmt.Sprintf(". `keepone opennebula setup %s` corrects that", s.Service.Name)
		}
		all = append(all, check)
	}
	return all
}

// Fix corrects what it can, and returns sentences about each change. A file that can't be changed is described there too, and
// does not prevent the other changes. Fix stops with an error if oned or the container does not respond.
func (s *Site) Fix(ctx context.Context) ([]string, error) {
	site, guard := s.guarded()
	var did []string
	for _, topic := range site.topics() {
		for _, f := range topic(ctx) {
			if f.fix == nil {
				continue
			}
			text, err := f.fix(ctx)
			if err == nil {
				did = append(did, text)
			} else if guard.err == nil {
				did = append(did, fmt.Sprintf("Could not correct %s: %v.", f.what, err))
			}
		}
	}
	if guard.err != nil {
		return did, fmt.Errorf("correct OpenNebula's settings: %w", guard.err)
	}
	return did, nil
}

// readConf returns a file in OpenNebula's template syntax, and its text.
func (s *Site) readConf(ctx context.Context, path string) (*oned.Conf, string, error) {
	text, err := s.Files.Read(ctx, path)
	if err != nil {
		return nil, "", err
	}
	conf, err := oned.ParseConf(text)
	if err != nil {
		return nil, "", fmt.Errorf("%w of %s, %w", errSyntax, path, err)
	}
	return conf, text, nil
}

var errSyntax = errors.New("error in the syntax")

// unreadable returns the finding for a file that can't be read. OpenNebula would not start again with a syntax error.
func unreadable(what string, err error) finding {
	if errors.Is(err, errSyntax) {
		return bad(what, "%v. Correct it before the next failover, which restarts OpenNebula", err)
	}
	return unchecked(what, err)
}

// setConf returns a fix that sets a value in a file of oned or monitord. text is the content that the check has seen.
func (s *Site) setConf(path, text string, conf *oned.Conf, vector, name, value string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		changed, err := conf.With(vector, name, value)
		if err != nil {
			return "", fmt.Errorf("change %s: %w", path, err)
		}
		if err := s.Files.Edit(ctx, path, text, changed); err != nil {
			return "", err
		}
		return fmt.Sprintf("Set %s = %q in %s. It takes effect after `systemctl restart opennebula` in the container.", name, value, path), nil
	}
}
