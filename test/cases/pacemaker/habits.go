package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// An administrator's habits do no harm, whichever style and tool the cluster was configured with.

// formats are those of `keepone pacemaker setup`. Whoever loads XML uses Pacemaker's own tools afterwards.
var formats = [...]string{"pcs", "crmsh", "xml"}

// commands has a shell command for each of the formats. $holder runs the service now, $other does not, and $left is the
// node that it has left last. $movable and $top are the resources that move and stop it.
type commands [len(formats)]string

var loadSetup = commands{
	"sh setup", "crm --file setup", "cibadmin --modify --allow-create --scope configuration --xml-file setup",
}

var (
	move = commands{"pcs resource move-with-constraint $movable $other $role", "crm resource move $top $other", "crm_resource --move -r $movable -N $other $role"}
	ban  = commands{"pcs resource ban $top $holder", "crm resource ban $top $holder", "crm_resource --ban -r $top -N $holder"}

	disable     = commands{"pcs resource disable $top", "crm resource stop $top", "crm_resource -r $top --meta -p target-role -v Stopped"}
	enable      = commands{"pcs resource enable $top", "crm resource start $top", "crm_resource -r $top --meta -p target-role -v Started"}
	unmanage    = commands{"pcs resource unmanage $top", "crm resource unmanage $top", "crm_resource -r $top --meta -p is-managed -v false"}
	standby     = commands{"pcs node standby $holder", "crm node standby $holder", "crm_standby -N $holder -v on"}
	maintenance = commands{"pcs property set maintenance-mode=true", "crm --force configure property maintenance-mode=true", "crm_attribute -n maintenance-mode -v true"}
)

// habits run in this order on one cluster.
var habits = []struct {
	name   string
	do     func(context.Context, *administrator) error
	effect func(*administrator, context.Context, func() error) error
}{
	{"move", run(move), (*administrator).moves},
	{"clear", run(commands{"pcs resource clear $movable", "crm resource clear $top", "crm_resource --clear -r $movable"}), (*administrator).heals},
	{"ban", run(ban), (*administrator).moves},
	{"advice on a ban", follow("pcs resource clear"), (*administrator).heals},
	{"cleanup", run(commands{"pcs resource cleanup", "crm resource cleanup $top", "crm_resource --cleanup"}), (*administrator).heals},
	{"refresh", run(commands{"pcs resource refresh --force", "crm resource refresh", "crm_resource --refresh"}), (*administrator).heals},
	{"restart", run(commands{"pcs resource restart $top", "crm resource restart $top", "crm_resource --restart -r $top"}), (*administrator).restarts},
	{"disable and enable", stopAndStart(run(disable), run(enable)), (*administrator).restarts},
	{"advice on a disabled resource", stopAndStart(run(disable), follow("pcs resource enable")), (*administrator).restarts},
	{"advice on keepone's stop", stopAndStart(always("keepone service stop one --yes"), follow("pcs resource enable")), (*administrator).restarts},
	{"unmanage", run(unmanage), (*administrator).stays},
	{"manage", run(commands{"pcs resource manage $top", "crm resource manage $top", "crm_resource -r $top --meta -d is-managed"}), (*administrator).heals},
	{"unmanage again", run(unmanage), (*administrator).stays},
	{"advice on an unmanaged resource", follow("pcs resource manage"), (*administrator).heals},
	{"standby", run(standby), (*administrator).moves},
	{"end of standby", run(commands{"pcs node unstandby $left", "crm node online $left", "keepone undrain $left"}), (*administrator).heals},
	{"maintenance mode", run(maintenance), (*administrator).stays},
	{"rolling restart in maintenance mode", restartInTurn, (*administrator).stays},
	{"advice on maintenance mode", follow("pcs property set"), (*administrator).heals},
	{"rolling restart", restartInTurn, (*administrator).restarts},
	{"stop of the cluster", stopAndStart(stopCluster, startCluster), (*administrator).restarts},
	{"settings of version 0.4", always("pcs property set no-quorum-policy=stop; pcs stonith update fence-keepone spare_vms="), (*administrator).stays},
	{"advice of the check", followCheck, (*administrator).heals},
}

// systemctl stands in for systemd, which the nodes lack. crmsh 5 asks it whether Pacemaker runs.
const systemctl = `#!/bin/sh
[ "$*" = "is-active pacemaker.service" ] && pidof pacemakerd >/dev/null
`

// setupTimeout allows for the many calls of pcs in a setup. Each needs 1.6 s of processor time on Debian 13.
const setupTimeout = 3 * pcmk.Bound

func habitCases(style string) []lab.Case {
	var cases []lab.Case
	for tool, format := range formats {
		cases = append(cases, lab.Case{
			Name: "pcmk/habits-" + style + "-" + format, Takes: 4 * time.Minute, Limit: 15 * time.Minute, Needs: pcmk.Needs,
			Run: func(ctx context.Context, t *lab.T) error {
				c, err := pcmk.Found(ctx, t.Lab, nil)
				if err != nil {
					return err
				}
				if err := t.Lab.Install("/usr/local/sbin/systemctl", []byte(systemctl)); err != nil {
					return err
				}
				a := &administrator{Managed: &pcmk.Managed{Cluster: c, Style: style}, tool: tool, holder: c.Node(1), left: c.Node(1)}
				end := a.WatchTwins(ctx)
				return errors.Join(a.work(ctx), end(), pcmk.NothingShot(c))
			},
		})
	}
	return cases
}

// administrator uses the tool of one format.
type administrator struct {
	*pcmk.Managed
	tool         int
	holder, left *lab.Node
}

func (a *administrator) work(ctx context.Context) error {
	err := harness.InTurn(
		func() error { return startEmpty(ctx, a.Cluster) },
		func() error {
			script := fmt.Sprintf("keepone pacemaker setup --style %s --format %s >setup; %s", a.Style, formats[a.tool], loadSetup[a.tool])
			return a.shWithin(ctx, setupTimeout, script)
		},
		func() error { return a.AwaitReady(ctx) },
		func() error { return a.sh(ctx, "keepone pacemaker setup --check") },
	)
	if err != nil {
		return err
	}
	for _, h := range habits {
		a.Logf("habit: %s", h.name)
		if a.holder, _, err = a.Holder(ctx, a.AnyUp()); err != nil {
			return err
		}
		if err := h.effect(a, ctx, func() error { return h.do(ctx, a) }); err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
	}
	return nil
}

// sh runs commands, and waits until Pacemaker has acted on them.
func (a *administrator) sh(ctx context.Context, script string) error {
	return a.shWithin(ctx, pcmk.Bound, script)
}

func (a *administrator) shWithin(ctx context.Context, timeout time.Duration, script string) error {
	variables := fmt.Sprintf("%s holder=%s other=%s left=%s", resourceVariables(a.Style), a.holder.Name, a.AnyUp(a.holder).Name, a.left.Name)
	return a.CRMWithin(ctx, timeout, a.Node(1), "sh", "-ec", strings.Join([]string{"cd " + pcmk.WorkFolder, variables, script, "crm_resource --wait --timeout 60s"}, "; "))
}

type action = func(context.Context, *administrator) error

func run(c commands) action {
	return func(ctx context.Context, a *administrator) error { return a.sh(ctx, c[a.tool]) }
}

func always(command string) action { return run(commands{command, command, command}) }

// follow runs each command of the status that begins with some words.
func follow(words string) action {
	return func(ctx context.Context, a *administrator) error {
		var advised []string
		err := harness.Await(ctx, harness.FormLimit, "the advice "+words, func() error {
			out, _ := a.Node(1).Exec(ctx, a.Program(), "status", "-o", "json") // a problem is an exit code
			if advised = quotedCommands(out, words); len(advised) == 0 {
				return fmt.Errorf("the status has other commands: %q", quotedCommands(out, ""))
			}
			return nil
		})
		if err != nil {
			return err
		}
		return a.sh(ctx, strings.Join(advised, "; "))
	}
}

func followCheck(ctx context.Context, a *administrator) error {
	out, err := a.Keepone(ctx, a.Node(1), "pacemaker", "setup", "--check")
	if err == nil {
		return errors.New("the check finds no difference")
	}
	return a.sh(ctx, strings.Join(append(quotedCommands(out, "pcs "), "keepone pacemaker setup --check"), "; "))
}

// quotedCommands returns the different commands in a text that begin with some words.
func quotedCommands(text, words string) []string {
	var found []string
	for _, match := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(text, -1) {
		if strings.HasPrefix(match[1], words) && !slices.Contains(found, match[1]) {
			found = append(found, match[1])
		}
	}
	return found
}

func stopAndStart(stop, start action) action {
	return func(ctx context.Context, a *administrator) error {
		if err := stop(ctx, a); err != nil {
			return err
		}
		if at := inits(a.Managed); len(at) > 0 {
			return fmt.Errorf("the container still runs on %v", at)
		}
		return start(ctx, a)
	}
}

// stopCluster is `pcs cluster stop --all`. That command needs systemd.
func stopCluster(ctx context.Context, a *administrator) error { return a.StopPacemaker(ctx) }

func startCluster(ctx context.Context, a *administrator) error {
	return harness.Each(a.Nodes(), func(n *lab.Node) error { return n.StartPacemaker(ctx) })
}

// restartInTurn is `systemctl restart corosync` on each node, which restarts Pacemaker too.
func restartInTurn(ctx context.Context, a *administrator) error {
	for _, n := range a.Nodes() {
		if err := errors.Join(n.StopPacemaker(ctx), n.StartPacemaker(ctx), a.AwaitPacemaker(ctx, harness.FormLimit), a.sh(ctx, "true")); err != nil {
			return err
		}
	}
	return nil
}

// stays expects that the container keeps its process.
func (a *administrator) stays(ctx context.Context, do func() error) error {
	return a.Rests(ctx, 0, func(context.Context, *lab.Node) error { return do() })
}

// heals is stays for a command after which nothing is wrong.
func (a *administrator) heals(ctx context.Context, do func() error) error {
	return a.stays(ctx, func() error { return harness.InTurn(do, func() error { return a.awaitHealthy(ctx) }) })
}

func (a *administrator) moves(ctx context.Context, do func() error) error {
	_, _, err := a.Moves(ctx, func(context.Context, *lab.Node) error { return do() })
	a.left = a.holder
	return err
}

// restarts expects a new container on any node, with all records.
func (a *administrator) restarts(ctx context.Context, do func() error) error {
	o, err := a.Observe(ctx)
	if err != nil {
		return err
	}
	defer o.Client.Stop()
	if err := harness.InTurn(do, func() error { return a.awaitHealthy(ctx) }, o.Written); err != nil {
		return err
	}
	after, err := a.Stand(ctx)
	if err == nil && after == o.Before {
		err = errors.New("the container was not restarted")
	}
	return err
}

func (a *administrator) awaitHealthy(ctx context.Context) error {
	if err := a.AwaitManaged(ctx, pcmk.Bound); err != nil {
		return err
	}
	return a.AwaitSaid(ctx, harness.FormLimit, a.Node(1), []string{"status"}, "Nothing is wrong.", "would survive the loss of any one machine")
}

// resourceVariables returns assignments for a shell.
func resourceVariables(style string) string {
	if style == pcmk.StylePromotable {
		return "movable=rbd-one-clone top=group-one role=--promoted"
	}
	return "movable=container-one top=container-one role="
}
