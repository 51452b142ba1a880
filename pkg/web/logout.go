package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A logout must hold without a quorum too. So its node tells each other node at once, and each of them keeps the
// logout in a file until State contains it.

// logoutTable contains the sessions that have ended, by storedToken.key.
var logoutTable = table.Table[endedSessions]{Name: "web-logouts", Secret: true}

const (
	logoutFile = "web-logouts.json" // in the data directory
	peerLogOut = "web-peer-logout"  // logout → nothing, between the nodes

	// logoutTimeout is how long a browser waits for the nodes that do not respond.
	logoutTimeout = 2 * time.Second
	// maxEnded limits the row of a token. Beyond it, all sessions end that are older than the remaining ones.
	maxEnded = 32
)

// endedSessions are the sessions of one token that have ended.
type endedSessions struct {
	Before   core.Time `json:",omitempty"` // so have all that began before this time
	Sessions []session `json:",omitempty"` // oldest first
}

func (e endedSessions) contains(s session) bool {
	return s.Began < e.Before || slices.Contains(e.Sessions, s)
}

func (e endedSessions) containsAll(other endedSessions) bool {
	isMissing := func(s session) bool { return !e.contains(s) }
	return other.Before <= e.Before && !slices.ContainsFunc(other.Sessions, isMissing)
}

// with returns the union of two sets.
func (e endedSessions) with(other endedSessions) endedSessions {
	union := endedSessions{Before: max(e.Before, other.Before)}
	for _, s := range slices.Concat(e.Sessions, other.Sessions) {
		if !union.contains(s) {
			union.Sessions = append(union.Sessions, s)
		}
	}
	slices.SortStableFunc(union.Sessions, func(a, b session) int { return cmp.Compare(a.Began, b.Began) })
	if surplus := len(union.Sessions) - maxEnded; surplus > 0 {
		union.Before = union.Sessions[surplus-1].Began + 1
		union.Sessions = union.Sessions[surplus:]
	}
	return union
}

// logout is the end of one session.
type logout struct {
	Token   string // storedToken.key
	Session session
}

// pendingLogouts are the logouts that this node knows, and that State may lack.
type pendingLogouts struct {
	path string // empty: they are not saved

	mu      sync.Mutex
	byToken map[string]endedSessions
}

// load reads the logouts of an earlier daemon.
func (p *pendingLogouts) load(path string) error {
	p.path = path
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &p.byToken)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// save writes the file. The caller holds mu.
func (p *pendingLogouts) save() error {
	if p.path == "" {
		return nil
	}
	if len(p.byToken) == 0 {
		return os.RemoveAll(p.path)
	}
	text, err := json.Marshal(p.byToken)
	if err != nil {
		return err
	}
	return atomicfile.Write(p.path, text, 0o600)
}

// add records a logout. It holds in this daemon even if it can't be saved.
func (p *pendingLogouts) add(l logout) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byToken == nil {
		p.byToken = map[string]endedSessions{}
	}
	p.byToken[l.Token] = p.byToken[l.Token].with(endedSessions{Sessions: []session{l.Session}})
	return p.save()
}

// of returns all ended sessions of a token that this node knows.
func (p *pendingLogouts) of(state *core.State, token storedToken) endedSessions {
	row, _ := logoutTable.Get(state, token.key())
	p.mu.Lock()
	defer p.mu.Unlock()
	return row.Value.with(p.byToken[token.key()])
}

// forgetCommitted drops the logouts that a current State contains or does not need.
func (p *pendingLogouts) forgetCommitted(state *core.State) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	had, tokens := len(p.byToken), tokenKeys(state)
	maps.DeleteFunc(p.byToken, func(key string, pending endedSessions) bool {
		row, _ := logoutTable.Get(state, key)
		return !tokens[key] || row.Value.containsAll(pending)
	})
	if len(p.byToken) == had {
		return nil
	}
	return p.save()
}

// commit is the table.Change that stores the pending logouts of one token.
func (p *pendingLogouts) commit(state *core.State) (core.Command, error) {
	for _, token := range tokenTable.All(state) {
		row, _ := logoutTable.Get(state, token.Value.key())
		if all := p.of(state, token.Value); !row.Value.containsAll(all) {
			return logoutTable.Put(state, token.Value.key(), all)
		}
	}
	return nil, nil
}

// logOut ends a session on this node and on all that respond. The others learn it from State.
func (s *Server) logOut(ctx context.Context, v visitor) {
	if !v.hasSession() {
		return
	}
	ended := logout{Token: v.token.key(), Session: v.session}
	s.noteLogout(ended)
	ctx, cancel := clock.WithTimeout(context.WithoutCancel(ctx), logoutTimeout) // the browser may have left
	defer cancel()
	state := s.Cluster.State()
	var calls clock.Group
	for _, node := range state.NodeNames() {
		if node == s.Node {
			continue
		}
		calls.Go(ctx, func(ctx context.Context) {
			if err := s.Call(ctx, node, peerLogOut, ended, nil); err != nil {
				s.Log.Debug("a node was not told of a logout", "node", string(node), "err", err)
			}
		})
	}
	calls.Wait()
}

// serveLogOut receives a logout from another node.
func (s *Server) serveLogOut(_ context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
	var ended logout
	if err := format1.Unmarshal(body, &ended); err != nil {
		return nil, fmt.Errorf("decode logout: %w", err)
	}
	s.noteLogout(ended)
	return struct{}{}, nil
}

func (s *Server) noteLogout(ended logout) {
	if err := s.logouts.add(ended); err != nil {
		s.Log.Warn("a logout from the web page can't be saved, and is lost if keeponed restarts before there is a quorum", "err", err)
	}
	select {
	case s.loggedOut <- struct{}{}:
	default:
	}
}
