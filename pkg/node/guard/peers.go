package guard

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// membersName is the file that lists the members whose guards must consent. It is apart from guard.conf, because an
// older guard refuses unknown keys there.
const membersName = "guard.members"

// Members are the nodes of the cluster, each of which could become its leader.
type Members struct {
	Names  []core.NodeName
	Digest [sha256.Size]byte // of guard.members
}

var errMembersFile = errors.New(membersName + " is damaged")

// EncodeMembers returns the content of guard.members. Its lines are "cluster NAME" and "member NAME INCARNATION".
// It returns nil in a cluster that is too old, because its leader may not withhold its guard's consent (I5).
func EncodeMembers(state core.State) []byte {
	if state.Level < core.OldestLevel {
		return nil
	}
	b := fmt.Appendf(nil, "keepone-members 1\ncluster %s\n", state.Cluster)
	for _, name := range state.NodeNames() {
		b = fmt.Appendf(b, "member %s %s\n", name, state.Nodes[name].Incarnation)
	}
	return append(b, "end\n"...)
}

// ParseMembers parses the content of guard.members.
func ParseMembers(text []byte) (Members, error) {
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if len(lines) < 4 || lines[0] != "keepone-members 1" || lines[len(lines)-1] != "end" {
		return Members{}, errMembersFile
	}
	m := Members{Digest: sha256.Sum256(text)}
	for _, line := range lines[2 : len(lines)-1] {
		fields := strings.Split(line, " ")
		if len(fields) != 3 || fields[0] != "member" {
			return Members{}, fmt.Errorf("%w: %q", errMembersFile, line)
		}
		m.Names = append(m.Names, core.NodeName(fields[1]))
	}
	return m, nil
}

// WriteMembers brings guard.members up to date. state must not be older than that of an earlier call in this boot.
func WriteMembers(runDir string, state core.State) error {
	path, text := filepath.Join(runDir, membersName), EncodeMembers(state)
	if text == nil {
		return os.RemoveAll(path)
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := atomicfile.Write(path, text, 0o600); err != nil {
		return fmt.Errorf("write %s: %w", membersName, err)
	}
	return nil
}

// WithholdConsent keeps this node's guard from consenting until allow is called or this process exits. It works
// without the guard, and on a full file system. It takes a shared lock on the file of the boot ID, which never waits.
func WithholdConsent(runDir string) (allow func(), err error) {
	f, err := os.Open(release.BootIDPath(runDir))
	if err != nil {
		return nil, fmt.Errorf("withhold the guard's consent: %w", err)
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		return nil, errors.Join(fmt.Errorf("withhold the guard's consent: lock %s: %w", f.Name(), err), f.Close())
	}
	return func() { _ = f.Close() }, nil
}

// udpPeers implements Peers with the guard's sockets and run directory.
type udpPeers struct {
	runDir string
	links  *udpLinks
}

// Members implements Peers.
func (p udpPeers) Members() (Members, error) {
	text, err := os.ReadFile(filepath.Join(p.runDir, membersName))
	if err != nil {
		return Members{}, err
	}
	return ParseMembers(text)
}

// MayLead implements Peers. It only tests the lock, so that a guard that hangs can't block a leader.
func (p udpPeers) MayLead() bool {
	f, err := os.Open(release.BootIDPath(p.runDir))
	if err != nil {
		return true
	}
	defer func() { _ = f.Close() }()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)
	return err != nil || lock.Type != unix.F_UNLCK
}

// SendConsent implements Peers. All guards use the same port. Errors are not logged, because the heartbeats have the
// same ones.
func (p udpPeers) SendConsent(to core.NodeName, c Consent) {
	l := p.links
	peer := l.peer(to)
	if peer == nil {
		return
	}
	datagram, err := appendConsent(l.buf[:0], c, &peer.Key)
	if err != nil {
		return
	}
	for link := range min(len(l.sockets), len(peer.Links)) {
		_ = send(l.sockets[link], datagram, netip.AddrPortFrom(peer.Links[link].Addr(), l.conf.Links[link].Port()))
	}
}

// ReceiveConsent implements Peers.
func (p udpPeers) ReceiveConsent() (Consent, bool) {
	if len(p.links.consents) == 0 {
		return Consent{}, false
	}
	c := p.links.consents[0]
	p.links.consents = p.links.consents[1:]
	return c, true
}
