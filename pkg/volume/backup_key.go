package volume

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// MethodBackupKey returns the cluster's keys for a directory: KeyRequest → BackupKey.
const MethodBackupKey = "backup-key"

// KeyRequest requests the keys for a directory.
type KeyRequest struct {
	To string
	// Saved is the operator's copy of the keys. If it is complete, the cluster records that they are saved.
	Saved string `json:",omitempty"`
}

// BackupKey is what the cluster has for one directory.
type BackupKey struct {
	Key     string // one key per line; empty if the cluster has none
	InUse   bool   // the directory is known to be encrypted with it
	IsSaved bool   // the operator has a copy
}

// Both tables have the key that directoryRow returns.
var (
	keyTable = table.Table[storedKey]{Name: "backup-keys", Secret: true}
	// unsavedTable has a row for each directory whose key exists only in the cluster.
	unsavedTable = table.Table[unsavedKey]{Name: "unsaved-backup-keys"}
)

// storedKey is committed before a directory is encrypted with it, so that no interruption loses the key.
type storedKey struct {
	Sealed string // one key per line, because several disks may be mounted at a path in turn
	// InUse is set once the directory is encrypted. From then on a plain directory at that path is refused.
	InUse bool
}

type unsavedKey struct{ To string }

// directoryRow returns the key of a directory's rows. A path may be too long for one.
func directoryRow(path string) string {
	sum := sha256.Sum256([]byte(filepath.Clean(path)))
	return hex.EncodeToString(sum[:16])
}

// keyOf returns what a State has for a directory.
func (s *Server) keyOf(state *core.State, path string) (BackupKey, error) {
	row, has := keyTable.Get(state, directoryRow(path))
	if !has {
		return BackupKey{}, nil
	}
	key, err := s.Keys.Unseal(row.Value.Sealed)
	if err != nil {
		return BackupKey{}, fmt.Errorf("decrypt the key of %s: %w", path, err)
	}
	_, isUnsaved := unsavedTable.Get(state, directoryRow(path))
	return BackupKey{Key: key, InUse: row.Value.InUse, IsSaved: row.Value.InUse && !isUnsaved}, nil
}

// changeKey replaces a directory's keys with the result of change, and returns that result.
func (s *Server) changeKey(ctx context.Context, path string, change func(BackupKey) BackupKey) (BackupKey, error) {
	var changed BackupKey
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		stored, err := s.keyOf(state, path)
		if err != nil {
			return nil, err
		}
		changed = change(stored)
		if changed == stored {
			return nil, nil
		}
		sealed, err := s.Keys.Seal(changed.Key)
		if err != nil {
			return nil, err
		}
		return keyTable.Put(state, directoryRow(path), storedKey{Sealed: sealed, InUse: changed.InUse})
	})
	return changed, err
}

// reserveKey returns the keys for a directory. If the cluster has none, it stores a new one.
func (s *Server) reserveKey(ctx context.Context, path string) (BackupKey, error) {
	fresh, err := backup.NewKey()
	if err != nil {
		return BackupKey{}, err
	}
	return s.changeKey(ctx, path, func(stored BackupKey) BackupKey {
		if stored.Key == "" {
			stored.Key = fresh
		}
		return stored
	})
}

// useKey records that a directory is encrypted with a key.
func (s *Server) useKey(ctx context.Context, path, key string, isSaved bool) error {
	if !isSaved {
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			if row, _ := keyTable.Get(state, directoryRow(path)); row.Value.InUse {
				return nil, nil
			}
			return unsavedTable.Put(state, directoryRow(path), unsavedKey{To: publicText(path)})
		})
		if err != nil {
			return err
		}
	}
	_, err := s.changeKey(ctx, path, func(stored BackupKey) BackupKey {
		switch {
		case !stored.InUse:
			return BackupKey{Key: key, InUse: true}
		case !containsKeys(stored.Key, key):
			stored.Key = key + "\n" + stored.Key
		}
		return stored
	})
	return err
}

// containsKeys reports whether all has each of the keys.
func containsKeys(all, keys string) bool {
	have := strings.Fields(all)
	return !slices.ContainsFunc(strings.Fields(keys), func(key string) bool { return !slices.Contains(have, key) })
}

func (s *Server) backupKey(ctx context.Context, _ requests.Caller, request KeyRequest, _ func(any) error) (BackupKey, error) {
	state := s.Cluster.State()
	key, err := s.keyOf(&state, request.To)
	if err != nil || request.Saved == "" {
		return key, err
	}
	if key.Key == "" || !containsKeys(request.Saved, key.Key) {
		return BackupKey{}, rpc.Refuse("that is not the key of %s, or not each of its keys", request.To)
	}
	key.IsSaved = true
	return key, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if _, isUnsaved := unsavedTable.Get(state, directoryRow(request.To)); !isUnsaved {
			return nil, nil
		}
		return unsavedTable.Remove(state, directoryRow(request.To)), nil
	})
}

// unsavedKeys returns a finding for each directory whose backups would be lost with the cluster.
func unsavedKeys(state *core.State) []status.Finding {
	var findings []status.Finding
	rows := unsavedTable.All(state)
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		to := rows[row].Value.To
		findings = append(findings, status.Finding{
			Kind: kindBackup, Subject: status.AboutCluster(),
			Title:  status.Complete("only the cluster has the key of the backups in %s", to),
			Effect: "If the cluster is lost, they can't be restored",
			Steps:  []string{fmt.Sprintf("run `keepone volume backup key --to %s --key-file FILE`, and keep that file outside the cluster", to)},
		})
	}
	return findings
}
