package requests

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// longestMute limits the duration of a mute, so that a problem is not forgotten.
const longestMute = 30 * 24 * time.Hour

// Mute mutes or unmutes a card of the status.
func (s *Server) Mute(ctx context.Context, c Caller, ask api.Mute, _ func(any) error) (api.Answer, error) {
	by := c.Name + " on " + string(s.Node)
	if ask.For == 0 {
		return s.unmute(ctx, ask, by)
	}
	if ask.For < 0 || ask.For > longestMute {
		return api.Answer{}, rpc.Refuse("a problem can be muted for up to 30 days: --for 12h")
	}
	facts := s.Facts(ctx)
	st := status.NewStatus(api.Snapshot{State: s.AwaitState(ctx, facts.StateTime), Facts: facts}, s.Views)
	if err := checkMute(st, ask.ID); err != nil {
		return api.Answer{}, err
	}
	card, _ := st.Card(ask.ID)
	critical := card.Severity == core.SeverityCritical
	s.removeEndedMutes(ctx)
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := checkMuteShown(state, ask); err != nil {
			return nil, err
		}
		put, err := status.MuteTable.Put(state, ask.ID, status.StoredMute{For: ask.For, By: by, Critical: critical})
		put.EventKind, put.Reason = core.EventConfig, fmt.Sprintf("%s muted for %s by %s", ask.ID, terminal.Duration(ask.For.Seconds()), by)
		return put, err
	})
	text := fmt.Sprintf("%s is muted for %s", ask.ID, terminal.Duration(ask.For.Seconds()))
	if !critical {
		text += ". It is shown again if it becomes critical"
	}
	return api.Answer{State: core.RequestDone, Text: text}, err
}

// checkMute returns an error if the status does not show the ID, or if its card can't be muted.
func checkMute(st status.Status, id string) error {
	var ids []string
	for _, card := range st.Cards {
		if card.CanBeMuted() {
			ids = append(ids, card.ID)
		}
	}
	hasKind := slices.ContainsFunc(st.Cards, func(c status.Card) bool {
		return c.Severity != core.SeverityCritical && strings.HasPrefix(c.ID, id+"/")
	})
	switch card, has := st.Card(id); {
	case has && !card.CanBeMuted():
		return rpc.Refuse("%s is critical, and can't be muted: %s", id, card.Title)
	case has || hasKind:
		return nil
	case len(ids) == 0:
		return rpc.Refuse("there is no problem that could be muted")
	}
	return rpc.Refuse("there is no problem %q: these can be muted: %s", core.Truncate(id, 80), strings.Join(ids, ", "))
}

func (s *Server) unmute(ctx context.Context, ask api.Mute, by string) (api.Answer, error) {
	id := ask.ID
	answer := api.Answer{State: core.RequestDone}
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := checkMuteShown(state, ask); err != nil {
			return nil, err
		}
		var muted []string
		for key := range status.Mutes(state, s.Cluster.Now()) {
			muted = append(muted, key)
		}
		if !slices.Contains(muted, id) && len(muted) > 0 {
			return nil, fmt.Errorf("%q is not muted, but %s", core.Truncate(id, 80), terminal.Names(muted, "and"))
		}
		answer.Same = len(muted) == 0
		if answer.Same {
			return nil, nil
		}
		remove := status.MuteTable.Remove(state, id)
		remove.EventKind, remove.Reason = core.EventConfig, fmt.Sprintf("%s unmuted by %s", id, by)
		return remove, nil
	})
	answer.Text = id + " is shown again"
	if answer.Same {
		answer.Text = "No problem is muted: nothing to do"
	}
	return answer, err
}

// removeEndedMutes deletes expired mutes to keep the table small. A remaining row is harmless.
func (s *Server) removeEndedMutes(ctx context.Context) {
	state := s.Cluster.State()
	current := status.Mutes(&state, s.Cluster.Now())
	for id := range status.MuteTable.All(&state) {
		if _, holds := current[id]; !holds && s.Commit(ctx, status.MuteTable.Remove(&state, id)) != nil {
			return
		}
	}
}
