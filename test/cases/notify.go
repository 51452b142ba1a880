package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const notifyAddress = lab.LabAddress + ":8480"

func init() {
	add("notify/leader-lost", kind{edit: notified}, leaderLostWhileSending)
	add("notify/true-causes", kind{edit: notified}, trueCauses)
	for name, tests := range map[string]map[string]string{
		// A target refuses or hangs for an hour, the leader is lost, and 1,000 events arrive within a minute.
		"virtual-time": {"./pkg/notify": "TestLeaderLostWhileSending|TestTargetReturns|TestThousandEvents|TestQuiet"},
		"bad-night":    {"./pkg/notify": "TestMessages|TestWorstLineFirst|TestEndIsSentAtOnce|TestInfoHasItsOwnQuota"},
		"mail":         {"./cmd/keepone-notify": "TestMail|TestStrictMailServer"},
		"matrix":       {"./cmd/keepone-notify": "TestMatrixBySpecification"},
	} {
		lab.Register(lab.Case{Name: "notify/" + name, Limit: caseLimit, Parallel: true, OnHost: goTests(tests)})
	}
}

// notified adds a target and a heartbeat, both at the lab's own address.
func notified(c *cluster) {
	c.document = fmt.Sprintf("heartbeat_url = %q\n", "http://"+notifyAddress+"/ping/hush-ping") + c.document +
		fmt.Sprintf("\n[[notify]]\nname = \"phone\"\nseverity = \"info\"\nurl = %q\n", "generic+http://"+notifyAddress+"/hook?key=hush-key")
}

// phone is an HTTP server that gets notifications and heartbeats.
type phone struct {
	log   func(format string, args ...any)
	mu    sync.Mutex
	texts []string
	pings int
	hold  string // a message with this text is not answered
	held  chan struct{}
}

// ServeHTTP implements http.Handler.
func (p *phone) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var m struct{ Title, Message string }
	_ = json.Unmarshal(body, &m)
	p.mu.Lock()
	if strings.HasPrefix(r.URL.Path, "/ping/") {
		p.pings++
		p.mu.Unlock()
		return
	}
	p.log("phone: %s: %s", m.Title, m.Message)
	p.texts = append(p.texts, m.Title+": "+m.Message)
	hold := p.hold != "" && strings.Contains(m.Message, p.hold)
	if hold {
		p.hold = ""
	}
	p.mu.Unlock()
	if hold {
		close(p.held)
		<-r.Context().Done() // the sender is gone
	}
}

// got returns how many messages have the text, and the number of heartbeats.
func (p *phone) got(text string) (messages, pings int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, one := range p.texts {
		if strings.Contains(one, text) {
			messages++
		}
	}
	return messages, p.pings
}

// leaderLostWhileSending cuts the leader's power while a target has its message, but has not
// answered. The next leader must send it again. Then it calls heartbeat_url too.
func leaderLostWhileSending(ctx context.Context, c *cluster) error {
	const drained = "drain done"
	p := &phone{log: c.Logf, hold: drained, held: make(chan struct{})}
	stop, err := p.listen(ctx)
	if err != nil {
		return err
	}
	defer stop()

	if err := c.targetsWork(ctx, p); err != nil {
		return err
	}
	s, err := c.status(ctx, c.anyUp())
	if err != nil {
		return err
	}
	leader, holder := c.named(s.Leader), c.named(s.Services[0].Holder)
	third := c.anyUp(leader, holder)
	if _, err := c.keepone(ctx, third, "drain", third.Name, "--yes"); err != nil {
		return err
	}
	select {
	case <-p.held:
	case <-time.After(30 * time.Second):
		return errors.New("no message about the drain within 30 s")
	}
	if err := leader.PowerCut(ctx); err != nil {
		return err
	}
	_, before := p.got("")
	return await(ctx, time.Minute, "the message again, and heartbeats, from the next leader", func() error {
		if messages, pings := p.got(drained); messages < 2 || pings <= before {
			return fmt.Errorf("%d messages, %d heartbeats after %d", messages, pings, before)
		}
		return nil
	})
}

// targetsWork sends a test message, and has a wrong URL refused.
func (c *cluster) targetsWork(ctx context.Context, p *phone) error {
	n := c.anyUp()
	if _, err := c.keepone(ctx, n, "notify", "test"); err != nil {
		return err
	}
	if messages, _ := p.got("This is a test"); messages != 1 {
		return fmt.Errorf("%d test messages", messages)
	}
	if err := write(n, "/etc/keepone/wrong.toml", strings.Replace(c.document, "generic+http", "telgram", 1)); err != nil {
		return err
	}
	out, err := c.keepone(ctx, n, "config", "check", "/etc/keepone/wrong.toml")
	if err == nil || !strings.Contains(out, "[[notify]] phone") || strings.Contains(out, "hush") {
		return fmt.Errorf("a wrong url: %w: %s", err, out)
	}
	return nil
}

// goTests returns a case that runs tests of packages, and fails if one of them does not exist.
func goTests(byPackage map[string]string) func(context.Context, *lab.Host) error {
	return func(ctx context.Context, host *lab.Host) error {
		tests := strings.Join(slices.Collect(maps.Values(byPackage)), "|")
		cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-count=1", "-vet=off", "-v", "-run", "^(" + tests + ")$"}, slices.Collect(maps.Keys(byPackage))...)...)
		cmd.Dir, cmd.Env = filepath.Dir(host.BinDir), append(cmd.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		for name := range strings.SplitSeq(tests, "|") {
			if !strings.Contains(string(out), "--- PASS: "+name) {
				return fmt.Errorf("%s did not run:\n%s", name, out)
			}
		}
		return nil
	}
}

// listen serves the phone until the function that it returns is called.
func (p *phone) listen(ctx context.Context) (func(), error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", notifyAddress)
	if err != nil {
		return nil, fmt.Errorf("listen for notifications: %w", err)
	}
	server := &http.Server{Handler: p, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(l) }()
	return func() { _ = server.Close() }, nil
}

// trueCauses has an operator order a failover, then loses the quorum, and then all nodes. Each message has the
// true cause, and the time that users waited.
func trueCauses(ctx context.Context, c *cluster) error {
	const dark = 15 * time.Second
	p := &phone{log: c.Logf}
	stop, err := p.listen(ctx)
	if err != nil {
		return err
	}
	defer stop()
	gets := func(pattern string) func() error {
		return func() error {
			return await(ctx, time.Minute, "a message like "+pattern, func() error {
				p.mu.Lock()
				defer p.mu.Unlock()
				if !slices.ContainsFunc(p.texts, regexp.MustCompile(pattern).MatchString) {
					return fmt.Errorf("only %q", p.texts)
				}
				return nil
			})
		}
	}
	cut := func(keepHolder bool) func() error {
		return func() error {
			holder, _, err := c.holder(ctx, c.anyUp())
			lost := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *lab.Node) bool { return keepHolder && n == holder })
			return errors.Join(err, each(lost, func(n *lab.Node) error { return n.PowerCut(ctx) }), pause(ctx, dark), c.recover(ctx))
		}
	}
	err = inTurn(
		func() error { return c.recover(ctx) },
		func() error { _, err := c.keepone(ctx, c.anyUp(), "failover", service, "--yes"); return err },
		gets(`Front-end moved from n. to n. in .*, as requested by root\.`),
		cut(true), gets(`Front-end was paused for [1-4]\d s because its node reached no quorum`),
		cut(false), gets(`Most nodes were off at the same time, for up to \d\d+ s`),
	)
	for _, wrong := range []string{"lost its connection", "unreachable for 0."} {
		if messages, _ := p.got(wrong); messages > 0 {
			err = errors.Join(err, fmt.Errorf("a message says %q", wrong))
		}
	}
	return err
}
