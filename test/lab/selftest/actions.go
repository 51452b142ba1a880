package selftest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/test/lab"
)

// operator follows the instructions that a running lab has printed.
type operator struct {
	exe, work string
	shells    map[string]string // by node
}

func newOperator(printed string) (*operator, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find own program: %w", err)
	}
	p := &operator{exe: exe, shells: map[string]string{}}
	node := ""
	for line := range strings.Lines(printed) {
		line = strings.TrimSpace(line)
		if first, _, _ := strings.Cut(line, " "); strings.HasPrefix(first, "n") && strings.Contains(line, "BMC") {
			node = first
		}
		if work, ok := strings.CutPrefix(line, "work folder: "); ok {
			p.work = work
		}
		if shell, ok := strings.CutPrefix(line, "shell: "); ok {
			p.shells[node] = strings.TrimSuffix(shell, "/bin/bash")
		}
	}
	return p, nil
}

func (p *operator) do(ctx context.Context, words string) error {
	out, err := exec.CommandContext(ctx, p.exe, append([]string{"-work", p.work, "do"}, strings.Fields(words)...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("do %s: %w: %s", words, err, out)
	}
	return nil
}

// run runs a command in a node's shell.
func (p *operator) run(ctx context.Context, node, command string) (string, error) {
	out, err := exec.CommandContext(ctx, "sh", "-c", p.shells[node]+command).CombinedOutput()
	return string(out), err
}

// reaches returns true if n1 reaches n2 on a link, or n2's BMC if link is "bmc".
func (p *operator) reaches(ctx context.Context, link string) bool {
	if link == "bmc" {
		out, err := p.run(ctx, "n1", fmt.Sprintf("ipmitool -I lanplus -C %d -N 1 -R 1 -H 10.78.0.102 -U admin -P secret2 power status", lab.CipherSuite))
		return err == nil && strings.Contains(out, "Chassis Power is")
	}
	out, err := p.run(ctx, "n1", "busybox nc -w 1 "+link+" 9 -e true")
	return err == nil || strings.Contains(out, "refused")
}

// awaitReach waits until n1 reaches a link, or does not. On a busy machine the first attempts may fail.
func (p *operator) awaitReach(ctx context.Context, link string, want bool) bool {
	for range 10 {
		if p.reaches(ctx, link) == want {
			return true
		}
		if clock.Pause(ctx, 500*time.Millisecond) != nil {
			break
		}
	}
	return false
}

// actions uses `keepone-lab do` on a running lab and checks the effects.
func actions(ctx context.Context, h *lab.Host) error {
	u, err := startUp(ctx, h, "-n", "2", "-no-ceph")
	if err != nil {
		return err
	}
	p, err := newOperator(u.out.String())
	if err != nil {
		return errors.Join(err, u.end(syscall.SIGTERM))
	}
	one, two := lab.LinkAddress(2, 0), lab.LinkAddress(2, 1)
	for _, step := range []struct {
		words, link string
		reached     bool
	}{
		{"n2 heal", one, true},
		{"n2 isolate 1", one, false},
		{"n2 heal", one, true},
		{"n2 isolate 2 in", two, false},
		{"n2 heal", two, true},
		{"n2 bmc dead", "bmc", false},
		{"n2 bmc heal", "bmc", true},
		{"n2 bmc wrong-password", "bmc", false},
		{"n2 power-cut", one, false},
		{"n2 power-on", one, true},
	} {
		if err = p.do(ctx, step.words); err == nil && !p.awaitReach(ctx, step.link, step.reached) {
			err = fmt.Errorf("after %q: expected n1 to reach %s: %v", step.words, step.link, step.reached)
		}
		if err != nil {
			break
		}
	}
	for _, wrong := range []string{"n3 heal", "n1 explode", "n1 isolate 3", "n1 kill init"} {
		if p.do(ctx, wrong) == nil {
			err = errors.Join(err, fmt.Errorf("%q was done", wrong))
		}
	}
	return errors.Join(err, u.end(syscall.SIGTERM), u.leavesNothing(ctx))
}
