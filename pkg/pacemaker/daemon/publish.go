package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

const (
	publishTimeout = 5 * time.Second
	// publishEvery is the interval at which failed updates are repeated and expired verdicts are noticed.
	publishEvery = 2 * time.Second
	// republishEvery is the interval at which all attributes are set again, because Pacemaker's attrd may accept a
	// value and crash before it reaches another node.
	republishEvery = 5 * time.Minute
)

// unknown is the value of an attribute that an earlier daemon may have set, or whose last change
// was not answered.
const unknown = "?"

// Attributes are the transient attributes of this node in Pacemaker. Pacemaker deletes them when the node leaves
// the cluster.
type Attributes interface {
	Set(ctx context.Context, name, value string) error
	Delete(ctx context.Context, name string) error
}

// Store keeps the publications that agents asked for, until the node reboots. Save replaces the
// text as a whole.
type Store interface {
	Load() ([]byte, error) // fs.ErrNotExist: nothing was saved
	Save(text []byte) error
}

// published is what the agents of this node asked to publish.
type published struct {
	Elections  bool                        // an attribute for each service, for location rules
	Promotions map[core.ServiceName]string // name of the attribute that is the promotion score
}

// Publisher sets attributes in Pacemaker that tell which services this node may run.
type Publisher struct {
	eligible func() map[core.ServiceName]core.Eligibility // of every service; nil: Pacemaker does not manage the cluster
	holds    func(core.ServiceName) bool                  // this node, now
	log      *slog.Logger
	to       Attributes
	store    Store
	again    chan struct{} // capacity 1
	begun    atomic.Bool   // see Run

	mu      sync.Mutex
	wanted  published
	damaged bool              // the store can't be read: attributes that are set stay
	sent    map[string]string // last value of each attribute
	resent  time.Time         // when all attributes were set last
}

// NewPublisher returns a publisher that continues with what is in the store.
func NewPublisher(
	store Store, to Attributes, log *slog.Logger, eligible func() map[core.ServiceName]core.Eligibility, holds func(core.ServiceName) bool,
) *Publisher {
	p := &Publisher{eligible: eligible, holds: holds, log: log, to: to, store: store, again: make(chan struct{}, 1)}
	text, err := store.Load()
	if err == nil {
		err = json.Unmarshal(text, &p.wanted)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.wanted, p.damaged = published{}, true
		log.Error("the list of attributes to publish is damaged, so Pacemaker moves no service here: restart the keepone-controller resource", "err", err)
	}
	return p
}

// Again makes Run publish now.
func (p *Publisher) Again() {
	select {
	case p.again <- struct{}{}:
	default:
	}
}

// Change enables or disables a publication. The next Push sets or deletes the attributes.
func (p *Publisher) Change(ask pacemaker.Publish) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := published{Elections: p.wanted.Elections, Promotions: map[core.ServiceName]string{}}
	maps.Copy(next.Promotions, p.wanted.Promotions)
	switch {
	case ask.Service == "":
		next.Elections = !ask.Off
	case ask.Off:
		delete(next.Promotions, ask.Service)
	default:
		next.Promotions[ask.Service] = ask.Promotion
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = p.store.Save(text)
	}
	if err != nil {
		return fmt.Errorf("save the attributes to publish: %w", err)
	}
	last := p.wanted
	p.wanted, p.damaged = next, false
	p.resetSent()
	p.retract(last)
	return nil
}

// resetSent forgets which attributes are set. Attributes that are not wanted are deleted even if
// this daemon never set them.
func (p *Publisher) resetSent() {
	p.sent = map[string]string{}
	if !p.wanted.Elections && !p.damaged {
		p.resendElections()
	}
	for _, attribute := range p.wanted.Promotions {
		p.sent[attribute] = unknown
	}
}

// retract marks the attributes of last that are not wanted any more for deletion.
func (p *Publisher) retract(last published) {
	if last.Elections && !p.wanted.Elections {
		p.resendElections()
	}
	for service, attribute := range last.Promotions {
		if p.wanted.Promotions[service] != attribute {
			p.sent[attribute] = unknown
		}
	}
}

// resendElections makes the next Push set or delete the attribute of every service.
func (p *Publisher) resendElections() {
	for service := range p.eligible() {
		p.sent[core.ElectionAttribute(service)] = unknown
	}
}

// Run publishes every change until ctx is cancelled. Start it only when State contains everything that was
// committed before this daemon started. An older State may omit a service that this node holds, and Pacemaker
// would move that service.
func (p *Publisher) Run(ctx context.Context) {
	p.begin()
	logged := ""
	for ctx.Err() == nil {
		problem := ""
		if err := p.Push(ctx); err != nil && ctx.Err() == nil {
			problem = err.Error()
		}
		if problem != "" && problem != logged {
			p.log.Warn("Pacemaker's node attributes can't be set, so it may not move services here; retrying", "err", problem)
		}
		logged = problem
		_, _ = clock.Wait(ctx, publishEvery, p.again)
	}
}

// begin allows Push to publish.
func (p *Publisher) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resetSent()
	p.begun.Store(true)
}

// Push sets the attributes that changed and deletes those that are not wanted. It does nothing
// before Run was called.
func (p *Publisher) Push(ctx context.Context) error {
	ctx, cancel := clock.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if !p.begun.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resend(clock.Now(ctx))
	eligible := p.eligible()
	want := p.values(eligible)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(want)) {
		value := want[name]
		if p.sent[name] == value {
			continue
		}
		p.sent[name] = unknown // a change that times out may have been made or not
		if err := p.to.Set(ctx, name, value); err != nil {
			errs = append(errs, err)
			continue
		}
		p.sent[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(p.sent)) {
		if _, wanted := want[name]; wanted {
			continue
		}
		p.sent[name] = unknown
		if err := p.to.Delete(ctx, name); err != nil && len(eligible) > 0 { // else Pacemaker may have been removed
			errs = append(errs, err)
			continue
		}
		delete(p.sent, name)
	}
	return errors.Join(errs...)
}

// resend makes Push set all attributes again after republishEvery.
func (p *Publisher) resend(now time.Time) {
	if now.Sub(p.resent) < republishEvery {
		return
	}
	p.resent = now
	for name := range p.sent { // those that are still to be deleted stay in the map
		p.sent[name] = unknown
	}
	for _, attribute := range p.wanted.Promotions {
		p.sent[attribute] = unknown
	}
}

// values returns the wanted attributes. Pacemaker promotes no node without a promotion score. I7: a service that
// this node holds always has its attribute, even before the controller resource starts and after it stops, because
// Pacemaker would otherwise stop a healthy service.
func (p *Publisher) values(all map[core.ServiceName]core.Eligibility) map[string]string {
	want := map[string]string{}
	for service, eligible := range all {
		if p.wanted.Elections || p.holds(service) {
			want[core.ElectionAttribute(service)] = strconv.Itoa(eligible.Score)
		}
		if attribute := p.wanted.Promotions[service]; attribute != "" && eligible.OK {
			want[attribute] = strconv.Itoa(eligible.Score)
		}
	}
	return want
}
