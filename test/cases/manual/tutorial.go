package manual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	tutorialPage = "docs/tutorial/first-failover.md"
	// rewriteVariable is set to "write" by test/manual.sh. An output that differs from the page is then
	// no failure.
	rewriteVariable = "KEEPONE_MANUAL"
)

// tutorial is one run of the page.
type tutorial struct {
	*harness.Cluster
	token     string     // of the web page; empty until the tutorial has created it
	omissions []omission // for the next command
	// acceptsProposals means that the reader presses Enter for all questions with a proposal, also for those that change something.
	acceptsProposals bool
	backups          string // the answer about their destination; empty: the proposal
}

// followTutorial runs the commands of docs/tutorial/first-failover.md and compares their output with the page. It
// saves the page with the new output, and the screenshots, as results of the case.
func followTutorial(ctx context.Context, l *lab.Lab) error {
	page, err := harness.ReadFromCheckout(tutorialPage)
	if err != nil {
		return err
	}
	parts, err := parsePage(string(page))
	if err != nil {
		return fmt.Errorf("docs/tutorial/first-failover.md: %w", err)
	}
	t := &tutorial{Cluster: &harness.Cluster{Lab: l, Address: lab.ServiceAddress(1)}, backups: "none"}
	if err := prepareTutorial(ctx, t.Cluster); err != nil {
		return fmt.Errorf("prepare the nodes: %w", err)
	}

	var played []pagePart
	err = withSystemctl(ctx, l, func(ctx context.Context) (err error) {
		played, err = t.play(ctx, parts)
		return err
	})
	if err != nil {
		return err
	}

	results := filepath.Join(l.Work, lab.ResultFolder)
	if err := os.MkdirAll(results, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(results, "tutorial.txt"), []byte(renderPage(played)), 0o644); err != nil {
		return err
	}
	if os.Getenv(rewriteVariable) == "write" {
		return nil
	}
	return comparePages(parts, played)
}

func comparePages(page, played []pagePart) error {
	var differences []error
	for i, part := range page {
		if err := sameShape(part.output, played[i].output); err != nil {
			differences = append(differences, fmt.Errorf("line %d: %s: %w", part.line, part.command, err))
		}
	}
	if len(differences) > 0 {
		return fmt.Errorf("docs/tutorial/first-failover.md is out of date, run `make manual`: %w", errors.Join(differences...))
	}
	return nil
}

// play carries out the commands and directives in order, and returns the parts with the new output.
func (t *tutorial) play(ctx context.Context, parts []pagePart) ([]pagePart, error) {
	var played []pagePart
	for _, part := range parts {
		var err error
		switch {
		case part.command != "":
			part, err = t.runCommand(ctx, part)
		case part.directive != nil:
			err = t.runDirective(ctx, part.directive[0], part.directive[1:])
		}
		if err != nil {
			return nil, fmt.Errorf("docs/tutorial/first-failover.md:%d: %w", part.line, err)
		}
		played = append(played, part)
	}
	return played, nil
}

// runCommand returns the command of a part as it was typed, with its output as the page shows it.
func (t *tutorial) runCommand(ctx context.Context, part pagePart) (pagePart, error) {
	omissions := t.omissions
	t.omissions = nil
	n := t.Named(part.node)
	if n == nil {
		return part, fmt.Errorf("there is no node %s", part.node)
	}
	if strings.HasPrefix(part.command, "keepone explain ") { // the ID differs between runs
		failover, err := t.LastEvent(ctx, n, "failover")
		if err != nil {
			return part, err
		}
		part.command = fmt.Sprintf("keepone explain %d", failover.ID)
	}
	screen, code, err := harness.RunInTerminal(ctx, n, part.command, t.answer)
	t.Logf("%s: %s →\n%s", n.Name, part.command, screen)
	if err != nil {
		return part, fmt.Errorf("%s: %w: %s", part.command, err, screen)
	}
	if code != 0 {
		return part, fmt.Errorf("%s exited with %d: %s", part.command, code, screen)
	}
	if strings.HasPrefix(part.command, "keepone web token add ") {
		t.token, _, _ = strings.Cut(screen, "\n")
		screen = strings.Replace(screen, t.token, "TOKEN", 1)
	}
	part.output = machineNotices.ReplaceAllString(screen, "")
	for _, o := range omissions {
		if part.output, err = o.apply(part.output); err != nil {
			return part, fmt.Errorf("%s: %w", part.command, err)
		}
	}
	for _, path := range []string{t.BinDir, t.Work} {
		if strings.Contains(part.output, path) {
			return part, fmt.Errorf("%s printed the lab's path %s", part.command, path)
		}
	}
	return part, nil
}

// machineNotices matches the lines that depend on the machine that runs the lab: on its clock, its
// own BMC, and its speed. Progress lines of parallel checks appear in any order.
var machineNotices = regexp.MustCompile(`(?m)^(` +
	`This node's clock is (?s:.*?)\.|` +
	`The BMC's settings can't be read(?s:.*?)\.|` +
	`  still .*|Waiting: .*| +[0-9.]+ s  \w+ is checked)\n`)

// remoteHeading is the line with which `keepone init` turns to another node.
var remoteHeading = regexp.MustCompile(`(?m)^root@(\w+):$`)

var backupKey = regexp.MustCompile(`AGE-SECRET-KEY-1\w+`)

// answer returns what the reader types at a prompt. It accepts the proposal of any other prompt.
func (t *tutorial) answer(screen, prompt string) string {
	n := t.Node(1)
	for _, heading := range remoteHeading.FindAllStringSubmatch(screen, -1) {
		if remote := t.Named(heading[1]); remote != nil {
			n = remote
		}
	}
	question := strings.Join(strings.Fields(prompt), " ")
	if t.acceptsProposals && strings.Contains(question, "(yes or no)") {
		return ""
	}
	if key := backupKey.FindString(screen); key != "" && strings.HasSuffix(question, "characters of your copy:") {
		return key[len(key)-6:]
	}
	bmc := n.BMC()
	return harness.AnswerTo(prompt, []harness.Typed{
		{Prompt: "for heartbeats", Answer: n.Address(0) + "," + n.Address(1)},
		{Prompt: "Address of this node's BMC", Answer: bmc.Address},
		{Prompt: "User of the BMC", Answer: bmc.User},
		{Prompt: "Password of the BMC", Answer: bmc.Password},
		{Prompt: "reports the GUID", Answer: "yes"},
		{Prompt: "Ceph user client.keepone", Answer: ""},
		{Prompt: "Bridge", Answer: "svc0"},
		{Prompt: "Address of the front-end", Answer: t.Address},
		{Prompt: "Destination of backups", Answer: t.backups},
		{Prompt: "Other nodes", Answer: "root@n2 root@n3"},
		{Prompt: "Type yes", Answer: "yes"},
	})
}

// runDirective does what the reader does outside of a terminal, or prepares the next command.
// docs/dev/testing.md lists the directives.
func (t *tutorial) runDirective(ctx context.Context, name string, args []string) error {
	switch {
	case name == "omit" && len(args) == 1:
		t.omissions = append(t.omissions, omission{from: args[0]})
		return nil
	case name == "omit" && len(args) == 2:
		t.omissions = append(t.omissions, omission{from: args[0], to: args[1]})
		return nil
	case name == "place" && len(args) == 1:
		return t.place(ctx, args[0])
	case name == "await-healthy" && len(args) == 0:
		return t.awaitHealthy(ctx)
	case name == "power-cut" && len(args) == 1:
		return t.cutPower(ctx, args[0])
	case name == "power-on" && len(args) == 1 && t.Named(args[0]) != nil:
		return t.Named(args[0]).PowerOn(ctx)
	case name == "screenshot" && len(args) == 2:
		return t.screenshot(ctx, args[0], args[1])
	}
	return fmt.Errorf("unknown directive %s with the arguments %q", name, args)
}

// place moves the front-end to the node that the page names. Its first holder is whichever node has
// checked the new volume in time.
func (t *tutorial) place(ctx context.Context, node string) error {
	if err := t.awaitHealthy(ctx); err != nil {
		return err
	}
	if _, err := t.Keepone(ctx, t.Node(1), "switchover", harness.Service, "--to", node); err != nil {
		return err
	}
	return t.awaitHealthy(ctx)
}

// awaitUsage waits until the holder has measured its volume, which adds a line to the status.
func (t *tutorial) awaitUsage(ctx context.Context) error {
	return t.AwaitSaid(ctx, harness.FormLimit, t.Node(1), []string{"status", "-o", "json"}, `"usedBytes"`)
}

// awaitProtection waits until the holder has read the VMs since the last change of the cluster.
func (t *tutorial) awaitProtection(ctx context.Context) error {
	return harness.Await(ctx, protectionTimeout, "a verdict on the VMs", func() error {
		out, err := t.Keepone(ctx, t.Node(1), "status")
		if strings.Contains(out, "VM protection is unknown") || out == "" {
			return errors.Join(errors.New("the protection is unknown"), err)
		}
		return nil
	})
}

// awaitHealthy waits until the front-end responds, the leader is another node than its holder, and
// the status lists no problem.
func (t *tutorial) awaitHealthy(ctx context.Context) error {
	const (
		timeout = 2 * time.Minute
		// After the restart of a daemon, the leader shows its old report until the first new one arrives.
		firstReport = 3 * time.Second
	)
	return harness.InTurn(
		func() error { return harness.Pass(ctx, firstReport) },
		func() error { return t.AwaitRunning(ctx, timeout) },
		func() error { return t.AwaitCandidates(ctx, timeout) },
		func() error { return t.AwaitSettled(ctx) },
		func() error { return t.awaitUsage(ctx) },
		func() error {
			return t.AwaitSaid(ctx, protectionTimeout, t.Node(1), []string{"history", "--all"}, "keepone has set up OpenNebula")
		},
		func() error { return t.awaitProtection(ctx) },
		func() error {
			return harness.Await(ctx, timeout, "a status without problems", func() error {
				s, err := t.Status(ctx, t.Node(1))
				if err == nil && len(s.Problems) > 0 {
					return fmt.Errorf("%+v", s.Problems)
				}
				return err
			})
		},
	)
}

// cutPower cuts the power of the holder, and waits until the front-end responds on another node with
// all acknowledged records.
func (t *tutorial) cutPower(ctx context.Context, holder string) error {
	failover, err := t.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return err
	}
	if failover.From.Name != holder {
		return fmt.Errorf("the front-end ran on %s, not on %s", failover.From.Name, holder)
	}
	if err := harness.NothingLost(failover.Verdict); err != nil {
		return err
	}
	// For a few seconds the status still shows the lost node's last report about its storage.
	reportExpired := t.AwaitSaid(ctx, harness.FormLimit, t.Node(1), []string{"status", "-o", "json"}, `"storage": []`)
	return errors.Join(reportExpired, t.AwaitCandidates(ctx, harness.FormLimit), t.awaitUsage(ctx), t.awaitProtection(ctx))
}

// screenshot logs in to the web page with the tutorial's token, and saves NAME.png.
func (t *tutorial) screenshot(ctx context.Context, url, name string) (err error) {
	const timeout = time.Minute // includes the start of Chromium
	holder, _, err := t.Holder(ctx, t.AnyUp())
	if err != nil {
		return err
	}
	b, err := browser.Open(ctx, t.Cluster)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	picture := filepath.Join(t.Work, lab.ResultFolder, name+".png")
	err = b.Do(
		browser.Order{Do: "window", Size: [2]int{1200, 870}, Limit: timeout},
		browser.Order{Do: "open", In: url, Limit: timeout},
		browser.Order{Do: "type", In: "#token", Text: t.token, Limit: timeout},
		browser.Order{Do: "click", In: "button.main", Limit: timeout},
		browser.Order{Do: "await", In: browser.RunsOn(holder.Name), Limit: timeout},
		browser.Order{Do: "screenshot", In: picture, Limit: timeout},
	)
	if err != nil {
		return err
	}
	return browser.ShrinkPicture(picture)
}
