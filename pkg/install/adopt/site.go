package adopt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// Site is the machine of a front-end that is only read, before there is a cluster.
type Site struct {
	machine Machine
}

// Fit is the result of the checks of `keepone adopt --check` that need no cluster.
type Fit struct {
	Host, Release string
	Database      string // for people
	Bytes         uint64 // that an adoption would copy
	Obstacles     []string
	Notes         []string
	Unchecked     []string
}

// OpenSite logs in to USER@HOST, and becomes root there. An empty target is this machine. The caller must close the Site.
func OpenSite(ctx context.Context, c *console.Console, target string) (*Site, error) {
	if target == "" {
		if os.Geteuid() != 0 {
			return nil, fmt.Errorf("%w: only root can read the front-end: repeat the command with sudo, or add the front-end's SSH address", console.ErrRefused)
		}
		return &Site{Machine{isLocal: true}}, nil
	}
	dir, err := os.MkdirTemp("", "keepone-") // for the socket of the shared connection
	if err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	site := &Site{Machine{Target: target, Dir: dir}}
	if err := site.logIn(ctx, c); err != nil {
		site.Close()
		return nil, err
	}
	return site, nil
}

func (s *Site) logIn(ctx context.Context, c *console.Console) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout) // the operator may have to enter passwords
	defer cancel()
	target := s.machine.Target
	var messages strings.Builder
	client, err := s.machine.client().BecomeRoot(ctx, &messages, func() (string, error) {
		return c.ReadSudoPassword(ctx, target)
	})
	switch {
	case errors.Is(err, ssh.ErrLost):
		return fmt.Errorf("can't log in to %s: %s. Test the login with `ssh %[1]s`", target, strings.TrimSuffix(lastLine(strings.TrimSpace(messages.String())), "."))
	case err != nil:
		return fmt.Errorf("can't become root on %s: %w", target, err)
	}
	s.machine.sudo = client.Sudo
	return nil
}

// Close closes the connection, and removes its socket.
func (s *Site) Close() {
	if !s.machine.isLocal {
		s.machine.Close()
		_ = os.RemoveAll(s.machine.Dir) // it contains at most the socket
	}
}

// Run runs a program as root, and returns its standard output. The error of a program that has failed is its last message.
func (s *Site) Run(ctx context.Context, argv ...string) (string, error) {
	return s.machine.Run(ctx, nil, argv...)
}

// Dial connects to oned.
func (s *Site) Dial(ctx context.Context) (net.Conn, error) { return s.machine.dial(ctx) }

// Login returns the user and the password with which OpenNebula's own tools log in.
func (s *Site) Login(ctx context.Context) (user, password string, err error) {
	session, err := s.machine.session(ctx)
	user, password, _ = strings.Cut(phrase.FirstLine(session), ":")
	return user, password, err
}

// ErrNoFrontEnd is returned for a machine without OpenNebula.
var ErrNoFrontEnd = errors.New("no OpenNebula front-end is installed there: " + onedConfPath + " is missing or empty")

// Fit inspects the machine. It assumes that the service would get the addresses and the shares that the front-end needs.
func (s *Site) Fit(ctx context.Context) (Fit, error) {
	front, err := s.machine.Inspect(ctx)
	if err != nil {
		return Fit{}, err
	}
	fit := Fit{Host: front.Host, Release: front.Release, Database: databaseText(front)}
	if !front.HasOned {
		return fit, fmt.Errorf("%s: %w", front.Host, ErrNoFrontEnd)
	}
	front.hasNoCluster = true
	front.surveyed = front.ServerID >= 0
	var service core.ServiceSpec
	for _, a := range front.Addresses {
		service.Network.Addresses = append(service.Network.Addresses, a.Prefix)
	}
	plan := MakePlan(front, service, false)
	if front.ServerID >= 0 {
		conf, err := s.machine.readOnedConf(ctx)
		if err != nil {
			return fit, err
		}
		plan.Refusals = append(plan.Refusals, refuseFederation(conf, front.Host)...)
		plan.refuseMember(member{Server: Server{ID: front.ServerID, Name: front.Host}, front: front, conf: conf}, zoneOf(conf))
		fit.Unchecked = append(fit.Unchecked, "the other servers of the HA zone: run this command for each of them")
	}
	if s.machine.sudo != nil && s.machine.sudo.Password != "" {
		plan.note("An adoption needs sudo without a password on %s while it lasts. `keepone adopt` prints the command for that.", front.Host)
	}
	fit.Bytes = plan.Bytes
	fit.Obstacles = plan.Refusals
	fit.Notes = plan.Notes
	return fit, nil
}
