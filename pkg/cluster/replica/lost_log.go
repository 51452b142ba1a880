package replica

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// This file distinguishes a new member from one that has lost its log. The latter has forgotten its votes and the entries
// that it has acknowledged, so it could elect a leader that lacks a committed command (I1).

// termKey is where Raft stores its term. It does so at each start, so only a log that was never used lacks the key.
var termKey = []byte("CurrentTerm")

// logMarker returns the path of an empty file that exists once this identity has had a log. It is stored with the identity,
// so that `keepone reset` of any version removes both.
func logMarker(dataDir string) string { return filepath.Join(dataDir, "pki", "has-log") }

// checkLogIsKept returns ErrDisk if this identity has had a log, and the present one is new.
func (r *Replica) checkLogIsKept(stable raft.StableStore) error {
	_, err := (&guardedStable{stable, r.disk}).GetUint64(termKey)
	if !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return err
	}
	_, err = os.Stat(logMarker(r.opts.DataDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check for an earlier log: %w: %w", ErrDisk, err)
	}
	return damagedError("open log in "+filepath.Join(r.opts.DataDir, "raft"),
		errors.New("it was removed or emptied, and a member that votes without its log can make the cluster lose changes"))
}

// writeLogMarker creates the logMarker. Raft must have stored its term.
func writeLogMarker(dataDir string) error {
	marker := logMarker(dataDir)
	if _, err := os.Stat(marker); err == nil {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(marker), 0o700)
	if err == nil {
		err = atomicfile.Write(marker, nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("record that this node has a log: %w: %w", ErrDisk, err)
	}
	return nil
}
