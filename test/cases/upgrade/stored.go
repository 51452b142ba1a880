package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// stored is what users of the release have stored, except for the volume's content.
type stored struct {
	files    map[string]string // of every node: its own file and its identity
	document string
	history  []harness.Event
	epoch    uint64 // in the image's metadata
}

func (u *upgrade) readStored(ctx context.Context) (err error) {
	u.before, err = u.stored(ctx)
	return err
}

func (u *upgrade) stored(ctx context.Context) (s stored, err error) {
	s.files = map[string]string{}
	for _, n := range u.Nodes() {
		var paths []string
		for _, pattern := range []string{harness.NodeFile, "/var/lib/keepone/pki/*"} {
			found, _ := filepath.Glob(n.Path(pattern)) // the patterns are well-formed
			if len(found) == 0 {
				return s, fmt.Errorf("%s has no %s", n.Name, pattern)
			}
			paths = append(paths, slices.DeleteFunc(found, isTemporaryMemberList)...)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				return s, fmt.Errorf("read what is stored: %w", err)
			}
			s.files[path] = string(text)
		}
	}
	if s.document, err = u.Keepone(ctx, u.Node(1), "config", "show", "--document"); err != nil {
		return s, err
	}
	if s.history, err = u.History(ctx, u.Node(1)); err != nil {
		return s, err
	}
	for i := range s.history {
		s.history[i].Reason = "" // free text
	}
	s.epoch, err = u.ImageEpoch(ctx)
	return s, err
}

// isTemporaryMemberList reports whether the file is one that a running daemon is about to rename to members.json.
func isTemporaryMemberList(path string) bool {
	return strings.HasPrefix(filepath.Base(path), ".members.json")
}

// kept returns an error unless everything stored earlier is there: files unchanged, the document
// as expected, the history with every event, and an epoch that is not lower.
func (u *upgrade) kept(ctx context.Context) error {
	before := u.before
	now, err := u.stored(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for path, text := range before.files {
		if now.files[path] != text {
			errs = append(errs, fmt.Errorf("%s is another one", path))
		}
	}
	if now.document != before.document {
		errs = append(errs, fmt.Errorf("the cluster document was\n%s\nand is\n%s", before.document, now.document))
	}
	if len(now.history) < len(before.history) || !reflect.DeepEqual(now.history[:len(before.history)], before.history) {
		errs = append(errs, fmt.Errorf("the history was %+v, and is %+v", before.history, now.history))
	}
	if now.epoch < before.epoch {
		errs = append(errs, fmt.Errorf("the image's epoch was %d, and is %d", before.epoch, now.epoch))
	}
	return errors.Join(errs...)
}

// applyAlike returns an error unless the release and this version compute the same State from
// the log of a node whose daemon is stopped.
func (u *upgrade) applyAlike(ctx context.Context, n *lab.Node) error {
	old, err := u.state(ctx, n, oldDir)
	if err != nil {
		return err
	}
	now, err := u.state(ctx, n, newDir)
	if err == nil && !reflect.DeepEqual(now, old) {
		err = fmt.Errorf("%w: of the same log the release makes\n%v\nand this version\n%v", lab.ErrBroken, old, now)
	}
	return err
}

// sameDisks kills all daemons at once. It returns an error unless every member has the same State
// on its disk.
func (u *upgrade) sameDisks(ctx context.Context) error {
	errs := make([]error, len(u.Nodes()))
	var all sync.WaitGroup
	for i, n := range u.Nodes() {
		all.Go(func() { errs[i] = n.Halt(ctx, lab.Daemon) })
	}
	all.Wait()
	states := make([]appliedLog, len(errs))
	for i, n := range u.Nodes() {
		var err error
		states[i], err = u.state(ctx, n, newDir)
		errs[i] = errors.Join(errs[i], err)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var uneven error
	for i, n := range u.Nodes() {
		switch {
		case states[i].last != states[0].last:
			uneven = fmt.Errorf("%w: %+v on %s, %+v on %s", errUnevenLogs, states[0].last, u.Node(1).Name, states[i].last, n.Name)
		case !reflect.DeepEqual(states[i].state, states[0].state):
			return fmt.Errorf("%w: %s has the State\n%v\nand %s\n%v", lab.ErrBroken, u.Node(1).Name, states[0].state, n.Name, states[i].state)
		}
	}
	return uneven
}

// errUnevenLogs means that the daemons were killed while an entry was being replicated, so that their States can't be compared.
var errUnevenLogs = errors.New("the Raft logs end with different entries")

// appliedLog is the State after all entries of a Raft log, committed or not.
type appliedLog struct {
	last  struct{ Term, Index uint64 }
	state map[string]any
}

// state returns the State that a version's programs compute from a copy of a node's Raft log.
// `keeponed recover` applies all of it and saves a snapshot. Free text is left out: it differs
// between versions.
func (u *upgrade) state(ctx context.Context, n *lab.Node, programs string) (appliedLog, error) {
	dir, err := os.MkdirTemp(u.Work, "state-")
	if err != nil {
		return appliedLog{}, fmt.Errorf("copy log: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := os.CopyFS(filepath.Join(dir, "data"), os.DirFS(n.Path("/var/lib/keepone"))); err != nil {
		return appliedLog{}, fmt.Errorf("copy log of %s: %w", n.Name, err)
	}
	file := filepath.Join(dir, "node.toml")
	text := fmt.Sprintf("name = %q\nlinks = [%q]\ndata_dir = %q\n", n.Name, n.Address(0), filepath.Join(dir, "data"))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return appliedLog{}, fmt.Errorf("copy log of %s: %w", n.Name, err)
	}
	program := filepath.Join(u.Work, programs, "keeponed")
	if out, err := exec.CommandContext(ctx, program, "--node-file", file, "recover").CombinedOutput(); err != nil {
		return appliedLog{}, fmt.Errorf("apply log of %s with the programs in %s: %w: %s", n.Name, programs, err, out)
	}
	return newestState(filepath.Join(dir, "data/raft/snapshots"))
}

// newestState reads the JSON in the newest snapshot below a folder.
func newestState(dir string) (appliedLog, error) {
	files, _ := filepath.Glob(filepath.Join(dir, "*", "state.bin")) // the pattern is well-formed
	if len(files) == 0 {
		return appliedLog{}, fmt.Errorf("no snapshot is in %s", dir)
	}
	written := func(path string) int64 {
		info, err := os.Stat(path)
		if err != nil {
			return 0
		}
		return info.ModTime().UnixNano()
	}
	newest := slices.MaxFunc(files, func(a, b string) int { return cmp.Compare(written(a), written(b)) })
	var applied appliedLog
	if _, err := fmt.Sscanf(filepath.Base(filepath.Dir(newest)), "%d-%d-", &applied.last.Term, &applied.last.Index); err != nil {
		return appliedLog{}, fmt.Errorf("parse the term and index in %s: %w", newest, err)
	}
	text, err := os.ReadFile(newest)
	if err != nil {
		return appliedLog{}, fmt.Errorf("read snapshot: %w", err)
	}
	state, err := wire.DecodeSnapshot(text)
	if err != nil {
		return appliedLog{}, err
	}
	applied.state, err = withoutWords(state)
	return applied, err
}

// withoutWords returns a State in JSON without the fields that hold free text.
func withoutWords(state core.State) (map[string]any, error) {
	text, err := json.Marshal(state)
	if err != nil {
		return nil, fmt.Errorf("encode State: %w", err)
	}
	var tree map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&tree); err != nil {
		return nil, fmt.Errorf("decode State: %w", err)
	}
	var clean func(v any)
	clean = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for _, words := range []string{"Reason", "Answer", "Note", "Blocked", "ReleaseReason", "Reading"} {
				delete(v, words)
			}
			for _, below := range v {
				clean(below)
			}
		case []any:
			for _, below := range v {
				clean(below)
			}
		}
	}
	clean(tree)
	return tree, nil
}
