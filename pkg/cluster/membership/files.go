package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Files in the data directory.
const (
	addressesFile = "peers.json"
	// levelFile has the cluster's level for programs that can't read State: an older keeponed, and
	// the package's preinst script, which refuses a downgrade.
	levelFile = "level"
)

// Files returns the names of the files that this package writes to the data directory.
func Files() []string { return []string{addressesFile, config.ElectionFile, levelFile} }

func (m *Members) loadAddresses() error {
	m.links = map[core.NodeName][]netip.Addr{}
	if text, err := os.ReadFile(filepath.Join(m.cfg.DataDir, config.ElectionFile)); err == nil {
		m.election, _ = time.ParseDuration(string(text)) // a damaged file counts as none
	}
	path := filepath.Join(m.cfg.DataDir, addressesFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &m.links)
	}
	if err != nil {
		return fmt.Errorf("load members' addresses: %s: %w; if the other nodes run, remove the file: they send it again", path, err)
	}
	return nil
}

// Links returns the addresses of a node. Until this node is current, the saved addresses take precedence, because
// State may be that of an old snapshot.
func (m *Members) Links(name core.NodeName) []netip.Addr { return m.linksIn(m.state, name) }

func (m *Members) linksIn(readState func() core.State, name core.NodeName) []netip.Addr {
	m.mu.Lock()
	saved := m.links[name]
	m.mu.Unlock()
	if len(saved) > 0 && !m.current() {
		return saved
	}
	state := readState()
	if spec := state.Spec.Node(name); spec != nil {
		return spec.Links
	}
	return saved
}

// ElectionTimeout returns the last known timeout of Raft's elections. 0: none is known.
func (m *Members) ElectionTimeout() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.election
}

// HasOtherAddresses reports whether addresses are saved that differ from those of a cluster document.
func (m *Members) HasOtherAddresses(spec core.Spec) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.links) > 0 && !maps.EqualFunc(m.links, addressesOf(spec), slices.Equal)
}

func addressesOf(spec core.Spec) map[core.NodeName][]netip.Addr {
	links := map[core.NodeName][]netip.Addr{}
	for _, n := range spec.Nodes {
		links[n.Name] = n.Links
	}
	return links
}

// SaveAddresses saves the addresses of a cluster document for the next start.
func (m *Members) SaveAddresses(spec core.Spec) error {
	links := addressesOf(spec)
	text, err := json.Marshal(links)
	if err != nil {
		return fmt.Errorf("encode members' addresses: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.links, m.election = links, spec.Timing.RaftElection
	err = errors.Join(atomicfile.Write(filepath.Join(m.cfg.DataDir, addressesFile), text, 0o600),
		atomicfile.Write(filepath.Join(m.cfg.DataDir, config.ElectionFile), []byte(m.election.String()), 0o600))
	if err != nil {
		return fmt.Errorf("save members' addresses: %w", err)
	}
	return nil
}

// CheckLevel returns replica.ErrHalt if the cluster was finalised for a newer version than this
// one.
func CheckLevel(dataDir string) error {
	level, err := readLevel(dataDir)
	if err != nil {
		return err
	}
	if err := core.CheckLevel(level); err != nil {
		return fmt.Errorf("%w: %w", replica.ErrHalt, err)
	}
	return nil
}

// readLevel returns the saved level, or 0 if there is none.
func readLevel(dataDir string) (int, error) {
	path := filepath.Join(dataDir, levelFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the cluster's level: %w", err)
	}
	level, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return 0, fmt.Errorf("read the cluster's level: %s: %w; remove the file, keeponed writes it again", path, err)
	}
	return level, nil
}

// Keep saves the cluster's level and the members' keys whenever they change, until ctx is done.
func (m *Members) Keep(ctx context.Context) { m.keep(ctx, m.replica.Load().Watch) }

func (m *Members) keep(ctx context.Context, watch func() (core.State, <-chan struct{})) {
	const retry = 5 * time.Second
	level, _ := readLevel(m.cfg.DataDir) // a damaged file is replaced
	saved := m.saved
	for ctx.Err() == nil {
		isCurrent := m.current() // first, because it says nothing about a State that was read earlier
		state, changed := watch()
		wait := clock.Ever
		// The level of an old snapshot would allow a downgrade to a version that can't read the log.
		if state.Level > level || (isCurrent && state.Level != level) {
			if err := atomicfile.Write(filepath.Join(m.cfg.DataDir, levelFile), []byte(strconv.Itoa(state.Level)+"\n"), 0o600); err != nil {
				m.cfg.Log.Error("save the cluster's level: until then an older package can be installed here", "err", err)
				wait = retry
			} else {
				level = state.Level
			}
		}
		// Until this node is current, State is older than the file. A former member could use that.
		if r := Roster(state); isCurrent && r.Whole() && !reflect.DeepEqual(r.Members, saved.Members) {
			if err := pki.SaveRoster(m.cfg.DataDir, r); err != nil {
				m.cfg.Log.Error("save the members' keys: after a restart this node may accept a former member", "err", err)
				wait = retry
			} else {
				saved = r
			}
		}
		current := m.cfg.Current
		if isCurrent {
			current = nil
		}
		_, _ = clock.Wait(ctx, wait, changed, current)
	}
}
