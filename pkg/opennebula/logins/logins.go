// Package logins tests the SSH logins that OpenNebula needs for one host: from the front-end to the host, and for migrations between
// the host and each of its peers.
//
// A site may not allow some of them at all, or keepone's test may differ from what the drivers do. So a login counts as broken only
// if a host key has changed, or if the same kind of login works among the peers.
package logins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// FrontEnd is the origin of a login that does not come from a host.
const FrontEnd = "the front-end"

// Fault is a login of oneadmin that fails.
type Fault struct {
	From, To string
	Cause    error
}

// Text says what is missing.
func (f Fault) Text() string { return fmt.Sprintf("%s can't log in to %s: %v", f.From, f.To, f.Cause) }

// Advice says what to do.
func (f Fault) Advice() string {
	where := "As oneadmin on " + f.From
	if f.From == FrontEnd {
		where = "As oneadmin in the front-end"
	}
	switch {
	case errors.Is(f.Cause, ssh.ErrHostKeyChanged):
		return fmt.Sprintf("If you have replaced %s, forget its old key. %s, run `ssh-keygen -R %[1]s`", f.To, where)
	case errors.Is(f.Cause, ssh.ErrDenied):
		return fmt.Sprintf("Add oneadmin's public key to /var/lib/one/.ssh/authorized_keys on %s", f.To)
	}
	return fmt.Sprintf("%s, `ssh %s true` shows the cause", where, f.To)
}

// ErrNotTried is in the error of a login that proves nothing about its host.
var ErrNotTried = errors.New("the login was not tried")

// Run runs a script on a host from the front-end, with the SSH agent that OpenNebula forwards. It returns the lines of the output.
type Run func(ctx context.Context, host, script string) ([]string, error)

// atOnce is how many hosts are tested at the same time.
const atOnce = 8

// result contains the outcome of each login from one host. An untested login has no entry.
type result struct {
	reached error // by the front-end
	logins  map[string]error
}

func (r result) works(to string) bool {
	err, isTested := r.logins[to]
	return isTested && err == nil
}

// Check returns the broken logins to and from a host.
func Check(ctx context.Context, run Run, host string, peers []string) []Fault {
	// Each peer also logs in to the next one, which shows whether it can log in anywhere.
	next := func(i int) int { return (i + 1) % len(peers) }
	var own result
	ofPeers := make([]result, len(peers))
	join := clock.Go(ctx, func(ctx context.Context) { own = try(ctx, run, host, peers) })
	for first := 0; first < len(peers); first += atOnce {
		var trying clock.Group
		for i := first; i < min(first+atOnce, len(peers)); i++ {
			trying.Go(ctx, func(ctx context.Context) { ofPeers[i] = try(ctx, run, peers[i], []string{host, peers[next(i)]}) })
		}
		trying.Wait()
	}
	join()

	var faults []Fault
	add := func(from, to string, cause error, worksElsewhere bool) {
		isProven := worksElsewhere || errors.Is(cause, ssh.ErrHostKeyChanged)
		if cause != nil && isProven && !errors.Is(cause, ErrNotTried) {
			faults = append(faults, Fault{From: from, To: to, Cause: cause})
		}
	}
	add(FrontEnd, host, own.reached, slices.ContainsFunc(ofPeers, func(r result) bool { return r.reached == nil }))
	for i, peer := range peers {
		add(peer, host, ofPeers[i].logins[host], len(peers) > 1 && ofPeers[i].works(peers[next(i)]))
	}
	for i := range peers {
		peer := peers[next(i)]
		add(host, peer, own.logins[peer], len(peers) > 1 && ofPeers[i].works(peer))
	}
	return faults
}

// script takes hosts, and prints a line for each.
const script = `for host in %s; do
	{
		said=$(timeout 8 ssh -n -o BatchMode=yes -o ConnectTimeout=5 -o LogLevel=ERROR -o ControlPath=none -- "$host" true 2>&1)
		code=$?
		echo "keepone-login $host $code $(printf %%s "$said" | tr -d '@\r' | tr '\n' ' ' | cut -c -300)"
	} &
done
wait`

// try logs in to a host, and from there to some others.
func try(ctx context.Context, run Run, from string, targets []string) result {
	lines, err := run(ctx, from, fmt.Sprintf(script, shell.Join(targets...)))
	found := result{reached: err, logins: map[string]error{}}
	for _, line := range lines {
		words := strings.SplitN(line, " ", 4)
		switch {
		case len(words) < 4 || words[0] != "keepone-login":
		case words[2] == "0":
			found.logins[words[1]] = nil
		default:
			found.logins[words[1]] = ssh.Explain(words[3])
		}
	}
	return found
}
