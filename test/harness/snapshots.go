package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/test/lab"
)

// BackupFolder is on a share that all nodes have mounted.
const BackupFolder = lab.SharedFolder + "/keepone"

// TwoStates has a client before a snapshot and one after it. Both have stopped.
type TwoStates struct{ Before, After *lab.Client }

// snapshots is `keepone volume snapshot list -o json`.
type snapshots struct {
	Snapshots []struct {
		Name    string `json:"name"`
		Keepone bool   `json:"keepone"`
	} `json:"snapshots"`
}

func (c *Cluster) BackUp(ctx context.Context, n *lab.Node, want string, args ...string) error {
	if slices.Contains(args, "--init") && !c.BeginsWithOlderPrograms() {
		args = append(args, "--key-file", backupKeyFile)
	}
	out, err := c.Keepone(ctx, n, append([]string{"volume", "backup", Service, "--to", BackupFolder}, args...)...)
	if err != nil {
		return err
	}
	return Contains("the backup", out, []string{want, "It was read back"})
}

// backupKeyFile has the key of BackupFolder.
const backupKeyFile = BackupFolder + ".key"

// EncryptBackups converts the plain BackupFolder. It waits for a backup that still has the lock.
func (c *Cluster) EncryptBackups(ctx context.Context, n *lab.Node) error {
	return c.AwaitSaid(ctx, FormLimit, n, []string{"volume", "backup", "encrypt", "--to", BackupFolder, "--key-file", backupKeyFile}, "are encrypted")
}

// ScheduleBackups adds a schedule to the cluster document, and prepares a plain directory for it, as an earlier release has.
func ScheduleBackups(c *Cluster) {
	c.Document = strings.Replace(c.Document, NoBackups, "[service.backup]\nto = \""+BackupFolder+"\"\nevery = \"1h\"\n", 1)
	if _, err := backup.Prepare(c.Shared("keepone"), ""); err != nil {
		c.Logf("prepare the directory for backups: %v", err) // the case then fails
	}
}

// SnapshotBetween takes snapshot x between the records of two clients.
func (c *Cluster) SnapshotBetween(ctx context.Context) (TwoStates, error) {
	var s TwoStates
	records := func() (*lab.Client, error) {
		client := c.Client(ctx, c.Address)
		defer client.Stop()
		return client, Await(ctx, SaidBound, "records", func() error {
			if client.Acknowledged() < 10 {
				return errors.New("too few")
			}
			return nil
		})
	}
	var err error
	if s.Before, err = records(); err != nil {
		return s, err
	}
	if _, err := c.TakeSnapshot(ctx, c.AnyUp(), "x"); err != nil {
		return s, err
	}
	s.After, err = records()
	return s, err
}

// Present checks which records the front-end has. All of the first client must be there, and all or
// none of the second.
func (s TwoStates) Present(ctx context.Context, after bool) error {
	before, err := s.Before.Verify(ctx)
	if err != nil {
		return err
	}
	later, err := s.After.Verify(ctx)
	if err != nil {
		return err
	}
	if after {
		err = NothingLost(later)
	} else if later.Present > 0 {
		err = fmt.Errorf("%d records of after the snapshot are there", later.Present)
	}
	return errors.Join(NothingLost(before), err)
}

// RollBack rolls the volume back, and returns the name of the snapshot with the state before.
func (c *Cluster) RollBack(ctx context.Context, n *lab.Node, to string) (string, error) {
	out, err := c.Keepone(ctx, n, "volume", "rollback", Service, "--to", to, "--yes")
	if err != nil {
		return "", err
	}
	_, saved, found := strings.Cut(out, " is in snapshot ")
	if !found {
		return "", fmt.Errorf("the answer names no saved state: %s", out)
	}
	return strings.TrimSuffix(strings.TrimSpace(saved), "."), nil
}

func (c *Cluster) Snapshots(ctx context.Context, n *lab.Node) (string, error) {
	out, err := c.Keepone(ctx, n, "volume", "snapshot", "list", Service, "-o", "json")
	if err != nil {
		return "", err
	}
	var s snapshots
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		return "", fmt.Errorf("read the list of snapshots: %w", err)
	}
	var names []string
	for _, one := range s.Snapshots {
		if strings.HasPrefix(one.Name, "daily-") {
			one.Name = "daily"
		}
		if !one.Keepone {
			one.Name += " (another program)"
		}
		names = append(names, one.Name)
	}
	return strings.Join(names, ", "), nil
}

// TakeSnapshot takes a snapshot, and returns how long the service's writes waited for it.
func (c *Cluster) TakeSnapshot(ctx context.Context, n *lab.Node, name string) (time.Duration, error) {
	out, err := c.Keepone(ctx, n, "volume", "snapshot", Service, "--name", name)
	if err != nil {
		return 0, err
	}
	_, text, _ := strings.Cut(strings.Replace(out, "its writes waited", "writes were paused", 1), "writes were paused for ") // older versions print the former
	text, _, _ = strings.Cut(text, " ms.")
	ms, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("the answer has no time: %s", out)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// SavedOnce rolls back to the state that a rollback has kept, which has all records.
func (s TwoStates) SavedOnce(ctx context.Context, c *Cluster, saved string) error {
	again, err := c.RollBack(ctx, c.Node(1), saved)
	if err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(1), "volume", "snapshot", "remove", Service, again); err != nil {
		return err
	}
	return s.Present(ctx, true)
}
