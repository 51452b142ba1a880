package web

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Role determines the permissions of a token's owner on the web page.
type Role string

// The roles.
const (
	RoleView    Role = "view"
	RoleOperate Role = "operate" // also planned moves, drains, maintenance mode and drills
)

var roles = []Role{RoleView, RoleOperate}

// tokenTable contains the tokens by name.
var tokenTable = table.Table[storedToken]{Name: "web-tokens", Secret: true}

// storedToken gives a person access to the web page.
type storedToken struct {
	Hash string // of the secret, which is not stored
	Role Role
	For  time.Duration // counted from the time of the row, so that only the leader's clock matters
}

func expires(row table.Row[storedToken]) core.Time { return row.At.Add(row.Value.For) }

// key identifies a token in other tables. Its name does not, because a new token may get the same.
func (t storedToken) key() string { return hashWebToken("key " + t.Hash)[:32] }

func tokenKeys(s *core.State) map[string]bool {
	keys := map[string]bool{}
	for _, token := range tokenTable.All(s) {
		keys[token.Value.key()] = true
	}
	return keys
}

// AddToken is a request for a new token for the web page.
type AddToken struct {
	Name string // of the person or display
	Role Role
	For  time.Duration
}

// TokenMade contains a new token for the web page, which can't be shown again.
type TokenMade struct {
	Token string
}

// RevokeToken removes a token for the web page.
type RevokeToken struct {
	Name string
}

// Tokens are all tokens for the web page, without their secrets.
type Tokens struct {
	Tokens []Token // by name
}

// Token describes a token for the web page.
type Token struct {
	Name    string
	Role    Role
	Created time.Time
	Left    time.Duration // time until it expires; negative once it has expired
}

// CA contains the certificate that browsers have to trust.
type CA struct {
	PEM string
}

// webTokenPrefix makes a token recognisable, for example if it was pasted into a public place.
const webTokenPrefix = "keepone_web_"

// maxWebTokens is the maximum number of tokens that have not expired.
const maxWebTokens = 256

// maxWebTokenLife is the maximum lifetime of a token for the web page.
const maxWebTokenLife = 10 * 365 * 24 * time.Hour

// webTokenName matches the names of tokens. The history shows them. It is compiled on first use, because it takes 1.5 MB,
// which each command would allocate at its start.
var webTokenName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\pL\pN][\pL\pN._@+-]{0,39}$`) })

// addWebToken creates a token for the web page. Only its hash is committed.
func (s *Server) addWebToken(ctx context.Context, c requests.Caller, ask AddToken, _ func(any) error) (TokenMade, error) {
	switch {
	case !webTokenName().MatchString(ask.Name):
		return TokenMade{}, rpc.Refuse("%q is not a valid token name: use up to 40 letters, digits and . _ @ + -", core.Truncate(ask.Name, 40))
	case !slices.Contains(roles, ask.Role):
		return TokenMade{}, rpc.Refuse("%q is not a role: it must be view or operate", core.Truncate(string(ask.Role), 40))
	case ask.For <= 0 || ask.For > maxWebTokenLife:
		return TokenMade{}, rpc.Refuse("a token must expire, after 10 years at most: --for 90d")
	}
	token := webTokenPrefix + rand.Text() // 130 random bits
	err := s.CommitChange(ctx, addToken(ask.Name, storedToken{Hash: hashWebToken(token), Role: ask.Role, For: ask.For}, c.Name+" on "+string(s.Node), s.Cluster.Now()))
	if err != nil {
		return TokenMade{}, err
	}
	return TokenMade{Token: token}, nil
}

// addToken returns the change that stores a new token. It replaces an expired token with that name.
func addToken(name string, token storedToken, by string, now core.Time) table.Change {
	return func(s *core.State) (core.Command, error) {
		tokens := tokenTable.All(s)
		maps.DeleteFunc(tokens, func(_ string, row table.Row[storedToken]) bool { return now >= expires(row) })
		switch _, had := tokens[name]; {
		case had:
			return nil, fmt.Errorf("there is a web token %q already: revoke it first, or use another name", name)
		case len(tokens) >= maxWebTokens:
			return nil, fmt.Errorf("there are %d web tokens already: revoke those that are not needed", len(tokens))
		}
		put, err := tokenTable.Put(s, name, token)
		put.EventKind, put.Reason = core.EventConfig, fmt.Sprintf("web token %s (%s) created by %s", name, token.Role, by)
		return put, err
	}
}

func (s *Server) revokeWebToken(ctx context.Context, c requests.Caller, ask RevokeToken, _ func(any) error) (struct{}, error) {
	return struct{}{}, s.CommitChange(ctx, revokeToken(ask.Name, c.Name+" on "+string(s.Node)))
}

// revokeToken returns the change that removes a token.
func revokeToken(name, by string) table.Change {
	return func(s *core.State) (core.Command, error) {
		if _, has := tokenTable.Get(s, name); !has {
			return nil, fmt.Errorf("there is no token %q: `keepone web token list` shows them", core.Truncate(name, 40))
		}
		remove := tokenTable.Remove(s, name)
		remove.EventKind, remove.Reason = core.EventConfig, fmt.Sprintf("web token %s revoked by %s", name, by)
		return remove, nil
	}
}

func (s *Server) listWebTokens(context.Context, requests.Caller, struct{}, func(any) error) (Tokens, error) {
	state, now := s.Cluster.State(), s.Cluster.Now()
	tokens := tokenTable.All(&state)
	list := Tokens{Tokens: []Token{}}
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		t := tokens[name]
		list.Tokens = append(list.Tokens, Token{Name: name, Role: t.Value.Role, Created: t.Wall, Left: expires(t).Sub(now)})
	}
	return list, nil
}

func hashWebToken(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

func (s *Server) webCA(context.Context, requests.Caller, struct{}, func(any) error) (CA, error) {
	text, err := s.CA()
	return CA{PEM: string(text)}, err
}

// TokenList is the output of `keepone web token list -o json`.
type TokenList struct {
	Schema int           `json:"schema"`
	Tokens []ListedToken `json:"tokens"` // by name
}

// ListedToken is a token for the web page.
type ListedToken struct {
	Name    string `json:"name"` // its owner
	Role    string `json:"role"` // "view" or "operate"
	Created string `json:"created"`
	Expires string `json:"expires"`
	Expired bool   `json:"expired"`
}

// NewTokenList returns the tokens that keeponed listed at a time.
func NewTokenList(list Tokens, now time.Time) TokenList {
	out := TokenList{Schema: status.Schema, Tokens: []ListedToken{}}
	for _, t := range list.Tokens {
		out.Tokens = append(out.Tokens, ListedToken{
			Name: t.Name, Role: string(t.Role), Created: t.Created.UTC().Format(time.RFC3339), Expires: now.Add(t.Left).UTC().Format(time.RFC3339),
			Expired: t.Left <= 0,
		})
	}
	return out
}

// TokensText writes TokenList as text.
func TokensText(w io.Writer, l TokenList, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if len(l.Tokens) == 0 {
		p.Line("There are no tokens for the web page. `keepone web token add NAME` creates one.")
	} else {
		rows := terminal.Table{{"TOKEN", "ROLE", "CREATED", "EXPIRES"}}
		for _, t := range l.Tokens {
			expires := terminal.LocalTime(t.Expires)
			if t.Expired {
				expires = terminal.Yellow.Paint("expired")
			}
			rows = append(rows, []string{t.Name, t.Role, terminal.LocalTime(t.Created), expires})
		}
		p.Table(rows)
	}
	return p.Print(w)
}
