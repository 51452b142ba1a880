package notify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// deliveryTable has a row for each target, and one for heartbeat_url. The cluster document creates and
// removes them.
var deliveryTable = table.Table[Delivery]{Name: core.TableDeliveries}

// Delivery is how far the history was sent to one target. Event and Missed are the cursor of its row.
type Delivery struct {
	Event  uint64 `json:"-"` // newest event that the target has received, or does not want
	Missed int    `json:"-"` // events that left the history before the target had received them
	// Sent is the wall clock of the newest message that the target has received. For heartbeat_url it is that
	// of the first call that worked, or of the last one before a failure.
	Sent time.Time `json:",omitzero"`
	// Quota is the time at which the target's allowance of messages is full again.
	Quota core.Time `json:",omitempty"`
	// InfoQuota is the same for messages of severity info.
	InfoQuota core.Time `json:",omitempty"`
	// Failure is why the newest attempt failed, or is empty if it succeeded. Failing is the wall clock of
	// the first failure in a row.
	Failure string    `json:",omitempty"`
	Failing time.Time `json:",omitzero"`
}

// Deliveries returns the delivery of each target by its name.
func Deliveries(s *core.State) map[string]Delivery {
	all := map[string]Delivery{}
	for name, row := range deliveryTable.All(s) {
		if row.Cursor != nil {
			row.Value.Event, row.Value.Missed = row.Cursor.Event, row.Cursor.Missed
		}
		all[name] = row.Value
	}
	return all
}

// Limits of the messages to one target. Together they allow MessagesPerHour within any hour. Messages of
// severity info have limits of their own, so that they never delay another one.
const (
	MessagesPerHour = 20
	messagesAtOnce  = 8               // after a long silence
	quotaInterval   = 5 * time.Minute // after those
	// keptForCritical of messagesAtOnce are kept for messages about critical events.
	keptForCritical = 2

	infosAtOnce = 6 // and then one in each quotaInterval
)

// NextMessage returns the earliest time at which the target may get another message.
func (d Delivery) NextMessage(severity core.Severity) core.Time {
	if severity == core.SeverityInfo {
		return d.InfoQuota.Add(-(infosAtOnce - 1) * quotaInterval)
	}
	atOnce := messagesAtOnce - keptForCritical
	if severity == core.SeverityCritical {
		atOnce = messagesAtOnce
	}
	return d.Quota.Add(-time.Duration(atOnce-1) * quotaInterval)
}

// attempt is a message that a target has received, or one that failed.
type attempt struct {
	target string
	// event is the newest event of the message. The target gets no event up to this one again. A
	// failed attempt leaves it at 0.
	event   uint64
	skipped bool // no message was sent: the target wants none of the events
	failure string
	info    bool      // it counts against InfoQuota
	worked  time.Time // of a failure of heartbeat_url: the last call that worked, if this leader made it
}

// errOutdated is returned for an attempt that will never be recorded.
var errOutdated = errors.New("the attempt is outdated")

// record commits an attempt.
func (n *Notifier) record(ctx context.Context, a attempt) error {
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := table.Commit(ctx, n.Cluster, func(s *core.State) (core.Command, error) {
		return a.command(s, n.Cluster.Now(), clock.Now(ctx).UTC())
	})
	return err
}

// command returns the command that records the attempt in s.
func (a attempt) command(s *core.State, now core.Time, wall time.Time) (core.Command, error) {
	d, known := Deliveries(s)[a.target]
	switch {
	case !known:
		return nil, fmt.Errorf("the cluster document has no target %q: %w", a.target, errOutdated)
	case a.failure == "" && a.event < d.Event:
		return nil, fmt.Errorf("target %q has received event %d already: %w", a.target, d.Event, errOutdated)
	}
	d = d.after(a, now, wall)
	put, err := deliveryTable.Put(s, a.target, d)
	if put.Cursor != nil {
		put.Cursor = &core.Cursor{Event: d.Event, Missed: d.Missed}
	}
	return put, err
}

// after returns the delivery after an attempt.
func (d Delivery) after(a attempt, now core.Time, wall time.Time) Delivery {
	switch {
	case a.failure != "":
		if d.Failure == "" {
			d.Failing = wall
		}
		if a.worked.After(d.Sent) {
			d.Sent = a.worked
		}
		d.Failure = core.Truncate(a.failure, core.MaxText)
	case a.skipped:
		d.Event = a.event
	case a.target == core.HeartbeatTarget:
		d = Delivery{Sent: wall}
	case a.info:
		d = Delivery{Event: a.event, Sent: wall, Quota: d.Quota, InfoQuota: max(d.InfoQuota, now).Add(quotaInterval)}
	default:
		d = Delivery{Event: a.event, Sent: wall, Quota: max(d.Quota, now).Add(quotaInterval), InfoQuota: d.InfoQuota}
	}
	return d
}

// After returns the delivery after the target has received a message.
func (d Delivery) After(m Message, now core.Time, wall time.Time) Delivery {
	return d.after(sent("", m), now, wall)
}

// sent returns the attempt in which a target has received a message.
func sent(target string, m Message) attempt {
	return attempt{target: target, event: m.Event, info: m.Severity == core.SeverityInfo}
}
