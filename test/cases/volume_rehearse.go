package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("volume/rehearse", kind{}, func(ctx context.Context, c *cluster) error {
		if _, err := c.RBD(ctx, "snap", "create", image+"@monday"); err != nil {
			return err
		}
		return c.besideClones(ctx, rehearsalStep{"a command that succeeds", rehearseWell}, rehearsalStep{"commands that fail", rehearseBadly},
			rehearsalStep{"ctrl-C", rehearseInterrupted})
	})
	add("volume/rehearse-lost", kind{long: true}, func(ctx context.Context, c *cluster) error {
		err := c.besideClones(ctx, rehearsalStep{"the daemon is killed", rehearseWithoutDaemon}, rehearsalStep{"power cut", rehearseCutOff})
		if err != nil {
			return err
		}
		c.Logf("== the service moves to the node")
		return errors.Join(c.rehearseWhereItGoes(ctx), c.awaitNoClone(ctx))
	})
}

// rehearsalStep is a part of a case. The front-end must not notice it.
type rehearsalStep struct {
	name string
	do   func(ctx context.Context, c *cluster, holder *lab.Node) error
}

// rehearseBound is for a whole rehearsal on a busy machine. Ceph lists the client of a lost node
// for half a minute.
const rehearseBound = 90 * time.Second

// besideClone is the longest wait of a client while a clone starts on the same processors and the
// same OSD. The lab's nodes have no cgroup controllers that would limit the clone.
const besideClone = 10 * time.Second

// besideClones rehearses while the front-end is in use. The front-end notices nothing, and nothing
// of the clones is left.
func (c *cluster) besideClones(ctx context.Context, steps ...rehearsalStep) error {
	for _, step := range steps {
		c.Logf("== %s", step.name)
		err := c.unmoved(ctx, time.Second, besideClone, func(ctx context.Context, holder *lab.Node) error { return step.do(ctx, c, holder) })
		if err == nil {
			err = c.awaitNoClone(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// rehearseWhereItGoes moves the service to a node that rehearses. The clone makes way.
func (c *cluster) rehearseWhereItGoes(ctx context.Context) error {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	_, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	to := c.anyUp(holder)
	r, err := c.endless(ctx, to)
	if err != nil {
		return err
	}
	if _, err := c.keepone(ctx, holder, "switchover", service, "--to", to.Name); err != nil {
		return err
	}
	if code, err := r.Wait(rehearseBound); err != nil || code != 1 {
		return fmt.Errorf("the rehearsal ended with %d, %w", code, err)
	}
	return errors.Join(contains("the rehearsal", r.Output(), []string{"one itself moved to " + to.Name}), written())
}

// rehearseWell checks what the clone is: the service's files and host name, with no network.
func rehearseWell(ctx context.Context, c *cluster, holder *lab.Node) error {
	const script = "hostname; echo links: $(ls /sys/class/net); ls /var/lib/one; echo changed >/root/changed"
	for n, snapshot := range map[*lab.Node][]string{c.anyUp(holder): {"--snapshot", "monday"}, holder: nil} { // the holder asks another node
		args := append(append([]string{"service", "rehearse", service}, snapshot...), "--", "sh", "-c", script)
		out, err := c.keepone(ctx, n, args...)
		if err != nil {
			return err
		}
		if err := contains("the rehearsal", out, []string{"\none\n", "\nlinks: lo\n", "one.db", "Done: the command succeeded in a clone of one on "}); err != nil {
			return err
		}
		if strings.Contains(out, "clone of one on "+holder.Name) {
			return fmt.Errorf("the rehearsal ran on the holder %s", holder.Name)
		}
	}
	if err := c.inside(ctx, holder, "/bin/ls", "/root/changed"); err == nil {
		return errors.New("a file that was made in the clone is in the service")
	}
	return c.told(ctx, "volume", "rehearsal in a clone", "passed")
}

// rehearseBadly has a command that fails, one after which the front-end does not start, and a
// snapshot that does not exist.
func rehearseBadly(ctx context.Context, c *cluster, holder *lab.Node) error {
	n := c.anyUp(holder)
	for _, bad := range []struct {
		args  []string
		words []string
	}{
		{[]string{"--snapshot", "monday", "--", "sh", "-c", "echo no such table >&2; exit 3"}, []string{"no such table", "the command ended with exit code 3"}},
		{[]string{"--snapshot", "monday", "--", "rm", "/usr/bin/" + lab.FrontendProgram}, []string{"after the command the clone does not work: it does not pass its probes"}},
		{[]string{"--snapshot", "friday", "--", "true"}, []string{`has no snapshot "friday"`}},
	} {
		out, err := c.keepone(ctx, n, append([]string{"service", "rehearse", service}, bad.args...)...)
		if err == nil {
			return fmt.Errorf("%q succeeded", bad.args)
		}
		if err := contains("the rehearsal", out, bad.words); err != nil {
			return err
		}
	}
	return nil
}

// endless starts a rehearsal that never ends, and returns when its command runs. keepone takes a
// snapshot for it.
func (c *cluster) endless(ctx context.Context, n *lab.Node) (*lab.Process, error) {
	r, err := c.start(ctx, n, "service", "rehearse", service, "--", "sh", "-c", "echo it runs; while :; do sleep 1; done")
	if err != nil {
		return nil, err
	}
	err = await(ctx, rehearseBound, "the command in the clone", func() error { return contains("it", r.Output(), []string{"\nit runs\n"}) })
	return r, err
}

func rehearseInterrupted(ctx context.Context, c *cluster, holder *lab.Node) error {
	for _, n := range []*lab.Node{c.anyUp(holder), holder} {
		r, err := c.endless(ctx, n)
		if err != nil {
			return err
		}
		if err := errors.Join(c.ctrlC(r, 1), c.awaitNoClone(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func rehearseWithoutDaemon(ctx context.Context, c *cluster, holder *lab.Node) error {
	n := c.anyUp(holder)
	r, err := c.endless(ctx, n)
	if err != nil {
		return err
	}
	if err := n.Kill(ctx, lab.Daemon); err != nil {
		return err
	}
	_, err = r.Wait(rehearseBound)
	return errors.Join(err, c.awaitNoClone(ctx), c.awaitOnline(ctx, formLimit))
}

func rehearseCutOff(ctx context.Context, c *cluster, holder *lab.Node) error {
	n := c.anyUp(holder)
	r, err := c.endless(ctx, n)
	if err != nil {
		return err
	}
	if err := n.PowerCut(ctx); err != nil {
		return err
	}
	_, _ = r.Wait(atOnce) // it ended with its node
	return errors.Join(n.PowerOn(ctx), c.awaitOnline(ctx, formLimit), c.awaitNoClone(ctx))
}

// awaitNoClone waits until nothing of a rehearsal is left in Ceph and on the nodes. The snapshot of
// the case stays.
func (c *cluster) awaitNoClone(ctx context.Context) error {
	return await(ctx, rehearseBound, "the end of all clones", func() error {
		images, err := c.RBD(ctx, "ls", lab.Pool)
		if err == nil && strings.TrimSpace(images) != "one" {
			err = fmt.Errorf("images: %s", images)
		}
		if err != nil {
			return err
		}
		snapshots, err := c.RBD(ctx, "snap", "ls", "--all", image)
		if err == nil && strings.Count(snapshots, "\n") > 2 {
			err = fmt.Errorf("snapshots: %s", snapshots)
		}
		if err != nil {
			return err
		}
		const left = "grep /rehearsals/ /proc/self/mountinfo; ls -d /sys/fs/cgroup/keepone-rehearsals/*/ /var/lib/keepone/rehearsals/* /run/keepone/rehearsals/* 2>/dev/null; true"
		for _, n := range c.Nodes() {
			if !n.IsUp() {
				continue
			}
			if out, err := n.Exec(ctx, "sh", "-c", left); err != nil || out != "" {
				return errors.Join(fmt.Errorf("on %s: %s", n.Name, out), err)
			}
		}
		return nil
	})
}
