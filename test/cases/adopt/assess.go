package adopt

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

const (
	// adminTarget is a user of the old machine who may use sudo.
	adminTarget   = "admin@" + harness.OldAddress
	adminPassword = "password of admin"
)

// addAdmin gives the old machine a user with the operator's key, whose sudo needs a password.
func (s *adoptSite) addAdmin(ctx context.Context) error {
	if err := s.awaitOld(ctx); err != nil {
		return err
	}
	_, err := s.inMachine(ctx, "old", "useradd --create-home --shell /bin/bash --groups sudo admin && echo 'admin:"+adminPassword+"' | chpasswd && "+
		"cp -r /root/.ssh /home/admin/ && chown -R admin: /home/admin && echo '127.0.1.1 old' >>/etc/hosts && useradd --system oneadmin")
	return err
}

// assessMachine assesses a front-end over SSH, as root and with sudo. Its hosts do not exist.
func assessMachine(ctx context.Context, s *adoptSite) error {
	const (
		stamp = "touch /run/stamp"
		// The front-end's users and MariaDB write meanwhile, and logins are logged.
		changed = `find / /tmp -xdev -newer /run/stamp ! -path '/var/lib/one*' ! -path '/var/lib/mysql*' ! -path '/var/log*' ! -path '/proc*' ! -path /run ! -path /dev;` +
			`find /var/lib/one -newer /run/stamp -type f ! -name 'one.db*' ! -name '*.log'`
	)
	if err := s.addAdmin(ctx); err != nil {
		return err
	}
	if _, err := s.inOld(ctx, stamp); err != nil {
		return err
	}
	err := errors.Join(
		s.assessFails(ctx, harness.Target, "Front-end old: Debian", "SQLite", "the host kvm1, because oneadmin can't log in there", "Nothing was changed"),
		s.assessFails(ctx, "nobody@"+harness.OldAddress, "can't log in to nobody@", "Permission denied"),
		s.assessFails(ctx, adminTarget, "can't become root on admin@"),
	)
	if err != nil {
		return err
	}
	onOld, err := s.inOld(ctx, changed)
	here, notListed := harness.Sh(ctx, s.node, "ls -d /tmp/keepone-* 2>/dev/null || true")
	if err := errors.Join(err, notListed); err != nil || strings.TrimSpace(onOld+here) != "" {
		return errors.Join(err, fmt.Errorf("the assessment has left or changed: %s %s", onOld, here))
	}
	return s.assessAtTerminal(ctx)
}

func (s *adoptSite) assessFails(ctx context.Context, target string, texts ...string) error {
	out, err := s.Keepone(ctx, s.node, "assess", target)
	if err == nil {
		return fmt.Errorf("the assessment of %s has the exit code 0", target)
	}
	return harness.Contains("keepone assess "+target, out, texts)
}

// assessAtTerminal types the password for sudo.
func (s *adoptSite) assessAtTerminal(ctx context.Context) error {
	out, _ := s.node.ExecInput(ctx, adminPassword+"\n", "script", "--quiet", "--command", s.Program()+" assess "+adminTarget, "/dev/null") // its hosts are missing
	s.Logf("the terminal shows:\n%s", out)
	return harness.Contains("keepone assess", out, []string{"Front-end old: Debian", "An adoption needs sudo without a password", "the host kvm1"})
}

// adoptAndLeave takes a front-end all the way with sudo, while its users write: it is adopted, and then leaves keepone.
func adoptAndLeave(ctx context.Context, s *adoptSite) error {
	const permit = "echo 'admin ALL=(root) NOPASSWD: ALL' >/etc/sudoers.d/keepone-adopt"
	run := func(args ...string) func() error {
		return func() error {
			_, err := s.Keepone(ctx, s.node, args...)
			return err
		}
	}
	return harness.InTurn(
		func() error { return s.addAdmin(ctx) },
		func() error {
			return s.Refused(ctx, s.node, []string{"sudo tee /etc/sudoers.d/keepone-adopt"}, "adopt", "--check", adminTarget)
		},
		func() error {
			_, err := s.inOld(ctx, permit)
			return err
		},
		run("adopt", adminTarget, "--size", "2G", "--yes"),
		run("adopt", "--commit", "--yes"),
		func() error {
			_, err := s.inMachine(ctx, "old", "! test -e /etc/sudoers.d/keepone-adopt && ! grep keepone-adopt /home/admin/.ssh/authorized_keys")
			return err
		},
		func() error { return s.awaitUsers(ctx) },
		run("leave", harness.Service, "--yes"),
		func() error { return s.awaitUsers(ctx) },
		func() error {
			_, err := s.verify(ctx)
			return err
		},
	)
}

func (s *adoptSite) awaitUsers(ctx context.Context) error {
	_, err := s.users.AwaitAck(ctx, time.Now(), time.Minute)
	return err
}
