package notify

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
)

type leading struct{ requests.Cluster }

func (leading) Leads() bool { return true }

// TestDeliveriesSurviveUpgrade: what 092d305 has stored is known before and after the Finalize.
func TestDeliveriesSurviveUpgrade(t *testing.T) {
	at := func(second int) time.Time { return time.Date(1999, 12, 31, 23, 0, second, 0, time.UTC) }
	want := map[string]Delivery{
		"phone":              {Event: 4, Sent: at(7), Quota: core.Time(7*time.Second + quotaInterval)},
		"mail":               {Event: 1, Failure: "connection refused", Failing: at(8)},
		core.HeartbeatTarget: {Sent: at(9)},
	}
	cluster := requeststest.NewUpgrading(t)
	before := cluster.Has
	cluster.Finalize(t)
	for _, state := range []core.State{before, cluster.Has, requests.WithoutSecrets(cluster.Has)} {
		if got := Deliveries(&state); !maps.Equal(got, want) {
			t.Errorf("level %d: %+v", state.Level, got)
		}
	}
}

// TestEachEventOnceAfterAnUpgrade: the target gets only the events that 092d305 has not sent, also under a second leader.
func TestEachEventOnceAfterAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := requeststest.NewUpgrading(t)
		cluster.Has.Spec.Notify, cluster.Has.Spec.HeartbeatURL = cluster.Has.Spec.Notify[:1], ""
		cluster.Finalize(t)
		got := ""
		for range 2 {
			cluster.At = cluster.At.Add(time.Hour)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			New(Config{
				Cluster: leading{cluster}, View: func(core.State) core.View { return core.View{} }, Log: slog.New(slog.DiscardHandler),
				Send: func(_ context.Context, _ core.NotifySpec, m Message) error { got += m.Text; return nil },
			}).Run(ctx)
			cancel()
		}
		if strings.Contains(got, "first event") || strings.Count(got, "second event") != 1 {
			t.Errorf("level %d: %s", cluster.Has.Level, got)
		}
	})
}

// TestSameAtEachLevel: the rules here give the same deliveries as the replay of a log below level 15.
func TestSameAtEachLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, now := requeststest.NewUpgrading(t), requeststest.NewUpgrading(t)
		old.Has.Deliveries["phone"] = core.Delivery{Event: 1, Missed: 3}
		now.Has.Deliveries["phone"] = old.Has.Deliveries["phone"]
		now.Finalize(t)
		for i, a := range []attempt{
			{target: "phone", failure: "refused"},
			{target: "phone", failure: "timeout"},
			{target: "phone", event: 2, skipped: true},
			{target: "phone", event: 4},
			{target: "phone", event: 5},
			{target: core.HeartbeatTarget, failure: "refused"},
			{target: core.HeartbeatTarget},
			{target: "phone", event: 4},
			{target: "gone", event: 5},
		} {
			time.Sleep(time.Minute)
			old.At = core.Time(time.Now().UnixNano()) // also its wall clock
			now.At = old.At
			_, _ = old.Propose(t.Context(), core.NoteDelivery{Target: a.target, Event: a.event, Skipped: a.skipped, Failure: a.failure})
			err := New(Config{Cluster: leading{now}}).record(t.Context(), a)
			if isOutdated := i >= 7; errors.Is(err, errOutdated) != isOutdated || (err != nil && !isOutdated) {
				t.Errorf("%+v: %v", a, err)
			}
			if want, got := Deliveries(&old.Has), Deliveries(&now.Has); !maps.Equal(got, want) || old.Has.Tables != nil {
				t.Errorf("after %+v:\nwant %+v\ngot  %+v", a, want, got)
			}
		}
	})
}

// changing is a cluster in which another command always comes first.
type changing struct{ leading }

func (changing) Propose(context.Context, core.Command) (core.Outcome, error) {
	return core.Refused, core.ErrStale
}

// TestAcceptedIsKept: a message is not sent again because its row has changed too often.
func TestAcceptedIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &progress{accepted: 5}
		n := New(Config{Cluster: changing{leading{requeststest.NewUpgrading(t)}}, Log: slog.New(slog.DiscardHandler)})
		if n.commit(t.Context(), p, attempt{target: "phone", event: 5}); p.accepted != 5 {
			t.Errorf("%+v", p)
		}
	})
}

// TestMessagesPerHour: whatever is sent as soon as it may be, no hour has more messages than the
// limit.
func TestMessagesPerHour(t *testing.T) {
	var d Delivery
	var sent []core.Time
	for at := core.Time(0); at < core.Time(3*time.Hour); at = at.Add(time.Second) {
		severity := core.SeverityCritical
		if len(sent)%2 == 0 {
			severity = core.SeverityWarning
		}
		if at >= d.NextMessage(severity) {
			d, sent = d.after(attempt{target: "phone"}, at, time.Time{}), append(sent, at)
		}
	}
	most := 0
	for i, first := range sent {
		n := 0
		for _, at := range sent[i:] {
			if at.Sub(first) <= time.Hour {
				n++
			}
		}
		most = max(most, n)
	}
	if most > MessagesPerHour || most < MessagesPerHour-keptForCritical {
		t.Errorf("%d messages within an hour, the limit is %d", most, MessagesPerHour)
	}
	if d.NextMessage(core.SeverityCritical) >= d.NextMessage(core.SeverityWarning) {
		t.Error("nothing is kept for critical messages")
	}
}
