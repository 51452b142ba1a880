package pki

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// ErrInvitation is returned for a text that is no Invitation.
var ErrInvitation = errors.New("this is not the line that `keepone node add` has printed")

// Invitation is all that a new node needs to find its cluster and to join it. Its text is one word
// that every shell leaves as it is.
type Invitation struct {
	Members []netip.Addr // link addresses of members
	Port    uint16
	Token   Token
}

// checksumLength is short enough to copy, and finds all but one of a million mistakes.
const checksumLength = 4

func (i Invitation) String() string {
	addresses := make([]string, len(i.Members))
	for n, member := range i.Members {
		addresses[n] = member.String()
	}
	text := fmt.Sprintf("%s/%d/%s", strings.Join(addresses, ","), i.Port, i.Token)
	return text + "." + checksum(text)
}

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.StdEncoding.EncodeToString(sum[:])[:checksumLength]
}

// IsInvitation reports whether the text is meant as an Invitation and not as a Token.
func IsInvitation(text string) bool { return strings.Contains(text, "/") }

// ParseInvitation reads the result of String. It ignores what a copy adds: spaces, line breaks,
// quotes, and the command in front of it.
func ParseInvitation(text string) (Invitation, error) {
	if _, rest, found := strings.Cut(text, "keepone join"); found {
		text = rest
	}
	text = strings.Map(func(r rune) rune {
		if strings.ContainsRune(" \t\r\n\u00a0\u200b\ufeff'\"`‘’“”", r) {
			return -1
		}
		return r
	}, text)
	addresses, rest, _ := strings.Cut(text, "/")
	port, token, isWhole := strings.Cut(rest, "/")
	parts := strings.Split(token, ".")
	switch {
	case !isWhole || parts[0] != tokenPrefix:
		return Invitation{}, fmt.Errorf("%w: it has the form ADDRESSES/PORT/TOKEN", ErrInvitation)
	case len(parts) < 5 || len(parts[4]) < checksumLength:
		return Invitation{}, fmt.Errorf("%w: its end is missing. Copy the whole line, without a line break", ErrInvitation)
	}
	whole := strings.TrimSuffix(text, "."+parts[4])
	if len(parts) > 5 || parts[4] != checksum(whole) {
		return Invitation{}, fmt.Errorf("%w: a character is missing or has changed. Copy the line again", ErrInvitation)
	}
	var i Invitation
	var err error
	if i.Token, err = ParseToken(strings.Join(parts[:4], ".")); err != nil {
		return Invitation{}, err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	i.Port = uint16(number)
	for address := range strings.SplitSeq(addresses, ",") {
		member, invalid := netip.ParseAddr(address)
		err = errors.Join(err, invalid)
		i.Members = append(i.Members, member)
	}
	if err != nil {
		return Invitation{}, fmt.Errorf("%w: %w", ErrInvitation, err)
	}
	return i, nil
}

// Introduction tells an invited node about the cluster, before it describes itself. It has no
// secrets.
type Introduction struct {
	Name    core.NodeName   // that the new node must have; empty: it may choose
	Spec    core.Spec       // nodes and services, without passwords
	Members []core.NodeName // the others of Spec have not joined
	Ports   Ports
	Ceph    Ceph
	Wall    time.Time `json:",omitzero"` // clock of the member that responds

	Clock core.ClockOffset `json:"-"` // of the new node, which measures it
}

// Ports are the ports that the members use.
type Ports struct{ API, Heartbeat, Guard uint16 }

// Ceph has the settings of the members' Ceph client.
type Ceph struct{ Conf, Keyring, User string }

// CephFiles are the two files that a Ceph client needs.
type CephFiles struct {
	Conf, Keyring []byte
	Problem       string `json:",omitempty"` // why a file is missing
}

// Issued reports whether the token is of this member's cluster.
func (id *Identity) Issued(t Token) bool { return HashEqual(fingerprint(id.ca), t.Fingerprint) }

// NewInquirer returns a node that asks for an Introduction. It can't join. name is empty for
// an invitation. Any other token is for one node, and a member greets only a request that could
// join: one with that name and an incarnation.
func NewInquirer(token Token, name core.NodeName) *Newcomer {
	Conceal()
	request := JoinRequest{Name: name, TokenID: token.ID, Secret: token.Secret, Level: core.Level}
	if name != "" {
		request.Incarnation = "inquiry"
	}
	return &Newcomer{Request: request, token: token}
}

// Welcome returns what the cluster sent to its new member.
func (a JoinAnswer) Welcome() (Welcome, error) {
	var welcome Welcome
	if len(a.Members) == 0 {
		return welcome, nil
	}
	if err := json.Unmarshal(a.Members, &welcome); err != nil {
		return welcome, fmt.Errorf("finish join: %w", err)
	}
	return welcome, nil
}
