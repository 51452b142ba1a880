package fenceagent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// PinsFile is the name of the file with a node's pins in the daemon's data directory. A fence without a daemon reads it,
// and so does a daemon that has no State yet.
const PinsFile = "fence-certificates.json"

// Pins are the pinned certificates by PinName. The zero value has none. It is safe for concurrent use.
type Pins struct {
	// Fallback returns the cluster's pin of a device that has none here. It may be nil.
	Fallback func(name string) (Certificate, bool)
	// Changed is called when a certificate is pinned. It may be nil, and must not block.
	Changed func()

	mu      sync.Mutex
	pinned  map[string]Certificate
	refused map[string]Certificate // what a device has shown last, if that is not its pin
}

// Load reads the pins that Save has written. A missing file contains none.
func (p *Pins) Load(dataDir string) error {
	path := filepath.Join(dataDir, PinsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var pinned map[string]Certificate
	if err == nil {
		err = json.Unmarshal(text, &pinned)
	}
	if err != nil {
		return fmt.Errorf("load the certificates of fence devices from %s: %w", path, err)
	}
	p.Update(func(all map[string]Certificate) { maps.Copy(all, pinned) })
	return nil
}

// Save writes the pins.
func (p *Pins) Save(dataDir string) error {
	text, err := json.Marshal(p.All())
	if err == nil {
		err = atomicfile.Write(filepath.Join(dataDir, PinsFile), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the certificates of fence devices: %w", err)
	}
	return nil
}

// Get returns the pin of a device.
func (p *Pins) Get(name string) (Certificate, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.get(name)
}

func (p *Pins) get(name string) (Certificate, bool) {
	pinned, has := p.pinned[name]
	if !has && p.Fallback != nil {
		return p.Fallback(name)
	}
	return pinned, has
}

// Observe records the certificate that a device has shown, and returns the device's pin. The first certificate becomes
// the pin.
func (p *Pins) Observe(name string, seen Certificate) Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initialize()
	pinned, has := p.get(name)
	switch {
	case !has:
		p.pinned[name] = seen
		if p.Changed != nil {
			p.Changed()
		}
		return seen
	case seen == pinned:
		delete(p.refused, name)
	default:
		p.refused[name] = seen
	}
	return pinned
}

// Update lets change add, replace and remove pins.
func (p *Pins) Update(change func(pinned map[string]Certificate)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initialize()
	before := maps.Clone(p.pinned)
	change(p.pinned)
	maps.DeleteFunc(p.refused, func(name string, seen Certificate) bool {
		pinned, has := p.pinned[name]
		wasReplaced := before[name] != Certificate{} && before[name] != pinned
		return !has || wasReplaced || seen == pinned
	})
}

func (p *Pins) initialize() {
	if p.pinned == nil {
		p.pinned, p.refused = map[string]Certificate{}, map[string]Certificate{}
	}
}

// All returns a copy of the pins.
func (p *Pins) All() map[string]Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.pinned)
}

// Refused returns the certificates that devices show instead of their pins.
func (p *Pins) Refused() map[string]Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.refused)
}
