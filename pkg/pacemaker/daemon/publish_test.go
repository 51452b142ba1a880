package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

var (
	elections = pacemaker.Publish{}
	promotion = pacemaker.Publish{Service: "one", Promotion: "master-one"}
)

// memoryStore is a Store in memory.
type memoryStore struct{ text []byte }

func (m *memoryStore) Load() ([]byte, error) {
	if m.text == nil {
		return nil, fs.ErrNotExist
	}
	return m.text, nil
}

func (m *memoryStore) Save(text []byte) error { m.text = text; return nil }

// fakeAttributes is a fake of Pacemaker's attributes.
type fakeAttributes struct {
	values map[string]string
	did    []string
	away   error
}

func (c *fakeAttributes) Set(_ context.Context, name, value string) error {
	c.did = append(c.did, name+"="+value)
	if c.away == nil {
		c.values[name] = value
	}
	return c.away
}

func (c *fakeAttributes) Delete(_ context.Context, name string) error {
	c.did = append(c.did, name+" gone")
	if c.away == nil {
		delete(c.values, name)
	}
	return c.away
}

// since returns what was done since the last call, sorted.
func (c *fakeAttributes) since() []string {
	did := slices.Sorted(slices.Values(c.did))
	c.did = nil
	return did
}

// publishing is a publisher with its fake.
type publishing struct {
	t          *testing.T
	file       *memoryStore
	attributes *fakeAttributes
	able       map[core.ServiceName]core.Eligibility
	held       map[core.ServiceName]bool
	p          *Publisher
}

func newPublishing(t *testing.T) *publishing {
	t.Helper()
	pr := &publishing{t: t, file: &memoryStore{}, attributes: &fakeAttributes{values: map[string]string{}}}
	pr.able = map[core.ServiceName]core.Eligibility{"one": {OK: true, Score: 100}, "two": {Reason: "no cap"}}
	pr.restart()
	return pr
}

// restart is a new daemon on the same node.
func (pr *publishing) restart() {
	pr.p = pr.daemon()
	pr.p.begin()
}

// daemon is a publisher that has not begun.
func (pr *publishing) daemon() *Publisher {
	return NewPublisher(pr.file, pr.attributes, slog.New(slog.DiscardHandler),
		func() map[core.ServiceName]core.Eligibility { return pr.able }, func(name core.ServiceName) bool { return pr.held[name] })
}

func (pr *publishing) ask(asked ...pacemaker.Publish) {
	pr.t.Helper()
	for _, ask := range asked {
		if err := pr.p.Change(ask); err != nil {
			pr.t.Fatal(err)
		}
	}
}

// pushes lets it push, and compares what that did.
func (pr *publishing) pushes(did ...string) {
	pr.t.Helper()
	err := pr.p.Push(pr.t.Context())
	if (err == nil) != (pr.attributes.away == nil) {
		pr.t.Errorf("push: %v", err)
	}
	if got := pr.attributes.since(); !slices.Equal(got, did) {
		pr.t.Errorf("did %q, want %q", got, did)
	}
}

func TestPublish(t *testing.T) {
	pr := newPublishing(t)
	pr.pushes("keepone-one gone", "keepone-two gone") // no agent asked for attributes
	pr.pushes()
	pr.ask(elections)
	pr.pushes("keepone-one=100", "keepone-two=0")
	pr.pushes()
	pr.able["one"] = core.Eligibility{OK: true, Score: 1000}
	pr.pushes("keepone-one=1000") // only what changed
	pr.ask(promotion)
	pr.pushes("keepone-one=1000", "keepone-two=0", "master-one=1000") // Pacemaker may have lost them
	pr.able["one"] = core.Eligibility{Reason: "being fenced"}
	pr.pushes("keepone-one=0", "master-one gone") // without a score no node is promoted
	pr.able["one"] = core.Eligibility{OK: true, Score: 90}
	pr.pushes("keepone-one=90", "master-one=90")
	delete(pr.able, "two")
	pr.pushes("keepone-two gone") // removed from the cluster document
	pr.ask(pacemaker.Publish{Service: "one", Off: true})
	pr.pushes("keepone-one=90", "master-one gone")
	pr.ask(pacemaker.Publish{Off: true})
	pr.pushes("keepone-one gone")
	pr.pushes()
}

// TestRepublish: all attributes are set again after some time, because Pacemaker may have lost one.
func TestRepublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pr := newPublishing(t)
		pr.ask(elections, promotion)
		all := []string{"keepone-one=100", "keepone-two=0", "master-one=100"}
		pr.pushes(all...)
		time.Sleep(4 * time.Minute)
		pr.pushes()
		time.Sleep(time.Minute)
		pr.pushes(all...)
		pr.pushes()
	})
}

func TestPublishRetries(t *testing.T) {
	pr := newPublishing(t)
	pr.ask(elections, promotion)
	pr.attributes.away = errors.New("no quorum")
	all := []string{"keepone-one=100", "keepone-two=0", "master-one=100"}
	pr.pushes(all...)
	pr.pushes(all...)
	pr.attributes.away = nil
	pr.pushes(all...)
	pr.attributes.away = errors.New("no quorum")
	pr.ask(pacemaker.Publish{Service: "one", Off: true})
	pr.pushes("keepone-one=100", "keepone-two=0", "master-one gone")
	pr.attributes.away = nil
	pr.pushes("keepone-one=100", "keepone-two=0", "master-one gone")
	pr.pushes()
}

// TestPublishUnanswered: a change that timed out may have been made, so the earlier value is set
// again.
func TestPublishUnanswered(t *testing.T) {
	pr := newPublishing(t)
	pr.ask(elections, promotion)
	pr.pushes("keepone-one=100", "keepone-two=0", "master-one=100")
	well := pr.able["one"]
	pr.able["one"] = core.Eligibility{Reason: "being fenced"}
	pr.attributes.away = errors.New("timed out")
	pr.pushes("keepone-one=0", "master-one gone")
	pr.able["one"], pr.attributes.away = well, nil
	pr.pushes("keepone-one=100", "master-one=100")
	pr.pushes()
}

// TestPublishRestart: the next daemon continues to publish, and deletes a score that is out of
// date.
func TestPublishRestart(t *testing.T) {
	pr := newPublishing(t)
	pr.ask(elections, promotion)
	pr.pushes("keepone-one=100", "keepone-two=0", "master-one=100")
	pr.restart()
	pr.pushes("keepone-one=100", "keepone-two=0", "master-one=100")
	pr.able["one"] = core.Eligibility{Reason: "no cap"}
	pr.restart()
	pr.pushes("keepone-one=0", "keepone-two=0", "master-one gone")
	if _, ok := pr.attributes.values["master-one"]; ok {
		t.Error("the score of before the restart promotes")
	}
}

// TestPublishHeld: without the controller resource a running service keeps its attribute until it
// has stopped, also when keeponed restarts. Attributes of other services are deleted at once.
func TestPublishHeld(t *testing.T) {
	pr := newPublishing(t)
	pr.held = map[core.ServiceName]bool{"one": true}
	pr.able["one"] = core.Eligibility{OK: true, Score: 1000}
	pr.ask(elections)
	pr.pushes("keepone-one=1000", "keepone-two=0")
	pr.ask(pacemaker.Publish{Off: true})
	pr.pushes("keepone-one=1000", "keepone-two gone")
	pr.ask(pacemaker.Publish{Service: "one", Off: true}) // a demote does not concern the controller
	pr.pushes("keepone-one=1000", "keepone-two gone")
	pr.restart()
	pr.pushes("keepone-one=1000", "keepone-two gone")
	pr.able["one"] = core.Eligibility{Reason: "being fenced"}
	pr.pushes("keepone-one=0")
	pr.able["one"], pr.held["one"] = core.Eligibility{OK: true, Score: 90}, false
	pr.pushes("keepone-one gone")
	pr.held["two"] = true // started with --force
	pr.pushes("keepone-two=0")
	pr.held["two"] = false
	pr.restart()
	pr.pushes("keepone-one gone", "keepone-two gone") // whatever the last daemon left
	pr.ask(elections)
	pr.pushes("keepone-one=90", "keepone-two=0")
}

// TestPublishBeforeTheController: a running service has its attribute before the controller
// resource starts, or Pacemaker would stop the service. If Pacemaker is removed, errors end.
func TestPublishBeforeTheController(t *testing.T) {
	pr := newPublishing(t)
	pr.held = map[core.ServiceName]bool{"one": true}
	pr.pushes("keepone-one=100", "keepone-two gone")
	pr.able, pr.attributes.away = nil, errors.New("Pacemaker was removed")
	if err := pr.p.Push(t.Context()); err != nil {
		t.Errorf("push: %v", err)
	}
	if did := pr.attributes.since(); !slices.Equal(did, []string{"keepone-one gone"}) {
		t.Errorf("did %q", did)
	}
	pr.attributes.away = nil
	pr.pushes()
}

// TestPublishNothingYet: a daemon that has just started does not know what its node holds, and
// publishes nothing.
func TestPublishNothingYet(t *testing.T) {
	pr := newPublishing(t)
	pr.p = pr.daemon()
	pr.able = map[core.ServiceName]core.Eligibility{"one": {}}
	if err := pr.p.Change(pacemaker.Publish{}); err != nil {
		t.Fatal(err)
	}
	if err := pr.p.Push(t.Context()); err != nil || len(pr.attributes.did) > 0 {
		t.Errorf("did %v, %v", pr.attributes.did, err)
	}
}

// TestPublishDamaged: a store that can't be read neither stops the daemon's other work nor stays
// damaged.
func TestPublishDamaged(t *testing.T) {
	pr := newPublishing(t)
	pr.ask(elections)
	pr.file.text = []byte(`{"Elections":tr`)
	pr.restart()
	pr.pushes()
	pr.ask(elections)
	pr.pushes("keepone-one=100", "keepone-two=0")
	pr.restart()
	pr.pushes("keepone-one=100", "keepone-two=0")
}
