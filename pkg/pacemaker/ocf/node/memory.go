package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// Memory stores what an agent needs in its next action. Like Pacemaker's transient attributes, it is lost when the
// node reboots.
type Memory interface {
	Keep(name string, text []byte) error // replaces the text atomically
	Kept(name string) ([]byte, error)    // fs.ErrNotExist: nothing was kept
	Drop(name string) error
}

// files implements Memory with one file for each name, in the run directory.
type files string

func (d files) path(name string) string { return filepath.Join(string(d), "ocf", name+".json") }

func (d files) Keep(name string, text []byte) error {
	path := d.path(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("create directory for agent state: %w", err)
	}
	if err := atomicfile.Write(path, text, 0o644); err != nil {
		return fmt.Errorf("save %s: %w", path, err)
	}
	return nil
}

func (d files) Kept(name string) ([]byte, error) { return os.ReadFile(d.path(name)) }

func (d files) Drop(name string) error { return os.Remove(d.path(name)) }

// Remember keeps v under a name.
func (n Node) Remember(name string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return n.Memory.Keep(name, text)
}

// Recall reads what Remember kept. It returns false if there is nothing.
func (n Node) Recall(name string, v any) (bool, error) {
	text, err := n.Memory.Kept(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read agent state: %w", err)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return false, fmt.Errorf("decode agent state %s: %w", name, err)
	}
	return true, nil
}

// Forget deletes what Remember kept.
func (n Node) Forget(name string) error {
	if err := n.Memory.Drop(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove agent state: %w", err)
	}
	return nil
}
