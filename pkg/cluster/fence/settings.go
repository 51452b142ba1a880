package fence

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// SettingsFile is the name of the settings file in the daemon's data directory. Only root can read
// it.
const SettingsFile = "fence-cache.json"

// Settings is the part of the cluster document that a fence needs when no daemon responds. Its
// passwords are sealed with the nodes' key.
type Settings struct {
	Version uint64 // of the document
	Timing  core.Timing
	Nodes   []core.NodeSpec
}

// SettingsOf returns the settings in a State. Equal States give equal settings.
func SettingsOf(state core.State) Settings {
	return Settings{Version: state.Document.Version, Timing: state.Spec.Timing, Nodes: state.Spec.Nodes}
}

// Encode returns the content of the settings file.
func (s Settings) Encode() ([]byte, error) { return json.Marshal(s) }

// Node returns a node of the document, or nil.
func (s Settings) Node(name core.NodeName) *core.NodeSpec {
	if i := slices.IndexFunc(s.Nodes, func(n core.NodeSpec) bool { return n.Name == name }); i >= 0 {
		return &s.Nodes[i]
	}
	return nil
}

// maxSettings limits the size of the file. Fifteen nodes need 10 KiB.
const maxSettings = 1 << 20

// LoadSettings reads the settings that this node's daemon saved. It refuses a file that other users
// may read or write.
func LoadSettings(dataDir string) (Settings, error) {
	var s Settings
	path := filepath.Join(dataDir, SettingsFile)
	f, err := os.Open(path)
	if err != nil {
		return s, fmt.Errorf("load fencing settings: %w; keeponed writes them once it has seen the cluster document", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return s, fmt.Errorf("load fencing settings: %w", err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return s, fmt.Errorf("load fencing settings: %s can be read by other users (%s): "+
			"remove it, keeponed writes it again when it starts", path, info.Mode())
	}
	text, err := io.ReadAll(io.LimitReader(f, maxSettings))
	if err != nil {
		return s, fmt.Errorf("load fencing settings: %w", err)
	}
	if err := json.Unmarshal(text, &s); err != nil {
		return s, fmt.Errorf("load fencing settings: %s: %w", path, err)
	}
	return s, nil
}
