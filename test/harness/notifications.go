package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const NotifyAddress = lab.LabAddress + ":8480"

// Phone is an HTTP server that gets notifications and heartbeats.
type Phone struct {
	Log   func(format string, args ...any)
	Mu    sync.Mutex
	Texts []string
	pings int
	Hold  string // a message with this text is not answered
	Held  chan struct{}
}

// Notified adds a target and a heartbeat, both at the lab's own address.
func Notified(c *Cluster) {
	c.Document = fmt.Sprintf("heartbeat_url = %q\n", "http://"+NotifyAddress+"/ping/hush-ping") + c.Document +
		fmt.Sprintf("\n[[notify]]\nname = \"phone\"\nseverity = \"info\"\nurl = %q\n", "generic+http://"+NotifyAddress+"/hook?key=hush-key")
}

// ServeHTTP implements http.Handler.
func (p *Phone) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var m struct{ Title, Message string }
	_ = json.Unmarshal(body, &m)
	p.Mu.Lock()
	if strings.HasPrefix(r.URL.Path, "/ping/") {
		p.pings++
		p.Mu.Unlock()
		return
	}
	p.Log("phone: %s: %s", m.Title, m.Message)
	p.Texts = append(p.Texts, m.Title+": "+m.Message)
	hold := p.Hold != "" && strings.Contains(m.Message, p.Hold)
	if hold {
		p.Hold = ""
	}
	p.Mu.Unlock()
	if hold {
		close(p.Held)
		<-r.Context().Done() // the sender is gone
	}
}

// Got returns how many messages have the text, and the number of heartbeats.
func (p *Phone) Got(text string) (messages, pings int) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	for _, one := range p.Texts {
		if strings.Contains(one, text) {
			messages++
		}
	}
	return messages, p.pings
}

// TargetsWork sends a test message, and has a wrong URL refused.
func (c *Cluster) TargetsWork(ctx context.Context, p *Phone) error {
	n := c.AnyUp()
	if _, err := c.Keepone(ctx, n, "notify", "test"); err != nil {
		return err
	}
	if messages, _ := p.Got("This is a test"); messages != 1 {
		return fmt.Errorf("%d test messages", messages)
	}
	if err := Write(n, "/etc/keepone/wrong.toml", strings.Replace(c.Document, "generic+http", "telgram", 1)); err != nil {
		return err
	}
	out, err := c.Keepone(ctx, n, "config", "check", "/etc/keepone/wrong.toml")
	if err == nil || !strings.Contains(out, "[[notify]] phone") || strings.Contains(out, "hush") {
		return fmt.Errorf("a wrong url: %w: %s", err, out)
	}
	return nil
}

// Listen serves the phone until the function that it returns is called.
func (p *Phone) Listen(ctx context.Context) (func(), error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", NotifyAddress)
	if err != nil {
		return nil, fmt.Errorf("listen for notifications: %w", err)
	}
	server := &http.Server{Handler: p, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(l) }()
	return func() { _ = server.Close() }, nil
}
