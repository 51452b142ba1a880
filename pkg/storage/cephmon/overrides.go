package cephmon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// OverridesFile is the name of the record of Overrides in keepone's run directory.
const OverridesFile = "ceph-overrides.json"

// overridesVersion is the format of that record.
const overridesVersion = 1

// Overrides tracks the settings that keepone has changed in running monitors. Ceph does not store such a change, so it
// lasts until it is removed or the monitor restarts. Each change is recorded in a file before it is made, so that another
// process can remove it if this one dies. Overrides is safe for concurrent use.
type Overrides struct {
	// File is the path of the record. If it is empty, nothing is recorded.
	File string

	mu      sync.Mutex
	loaded  bool
	entries []*override
}

// override is one changed setting of one monitor.
type override struct {
	Socket  string
	Setting string
	// Previous is the value that an operator had set in the running monitor. It is empty if the monitor used its configuration.
	Previous string `json:",omitempty"`

	users int // calls of lower that have not released it; at 0 it is to be removed
}

// overridesRecord is the content of the file.
type overridesRecord struct {
	Version   int
	Overrides []*override
}

// lower sets a monitor's setting to at most the given number of seconds, until release is called. It returns the value that
// the monitor had. If release fails, Restore tries again.
func (o *Overrides) lower(ctx context.Context, m Monitor, setting string, seconds float64) (own float64, release func() error, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.load(); err != nil {
		return 0, nil, err
	}
	own, err = m.seconds(ctx, setting)
	if err != nil {
		return 0, nil, err
	}
	entry := o.find(m.Socket, setting)
	if entry == nil && own <= seconds {
		return own, func() error { return nil }, nil
	}
	if entry == nil {
		entry, err = o.add(ctx, m, setting)
		if err != nil {
			return 0, nil, err
		}
	}
	// After an error the monitor may still apply the request, so the entry stays for Restore.
	if err := m.set(ctx, setting, formatSeconds(seconds)); err != nil {
		return 0, nil, err
	}
	entry.users++
	return own, func() error {
		o.mu.Lock()
		entry.users--
		o.mu.Unlock()
		return o.Restore(context.WithoutCancel(ctx))
	}, nil
}

func (o *Overrides) find(socket, setting string) *override {
	for _, entry := range o.entries {
		if entry.Socket == socket && entry.Setting == setting {
			return entry
		}
	}
	return nil
}

// add records a setting before it is changed.
func (o *Overrides) add(ctx context.Context, m Monitor, setting string) (*override, error) {
	previous, err := m.runtimeValue(ctx, setting)
	if err != nil {
		return nil, err
	}
	entry := &override{Socket: m.Socket, Setting: setting, Previous: previous}
	o.entries = append(o.entries, entry)
	if err := o.save(); err != nil {
		o.entries = o.entries[:len(o.entries)-1]
		return nil, err
	}
	return entry, nil
}

// Restore removes the overrides that are not in use, including those of an earlier process. An override that can't be
// removed stays on record for the next call.
func (o *Overrides) Restore(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.load(); err != nil {
		return err
	}
	var errs []error
	before := len(o.entries)
	o.entries = slices.DeleteFunc(o.entries, func(entry *override) bool {
		if entry.users > 0 {
			return false
		}
		err := entry.remove(ctx)
		errs = append(errs, err)
		return err == nil
	})
	if len(o.entries) != before {
		errs = append(errs, o.save())
	}
	return errors.Join(errs...)
}

// remove gives the monitor its earlier value back.
func (entry *override) remove(ctx context.Context) error {
	m := Monitor{Socket: entry.Socket}
	var err error
	if entry.Previous == "" {
		err = m.request(ctx, nil, "config unset", "var", entry.Setting)
	} else {
		err = m.set(ctx, entry.Setting, entry.Previous)
	}
	// A monitor that has exited starts with its own configuration.
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED) {
		return nil
	}
	return err
}

// load reads the record of an earlier process, once.
func (o *Overrides) load() error {
	if o.loaded || o.File == "" {
		return nil
	}
	text, err := os.ReadFile(o.File)
	if errors.Is(err, fs.ErrNotExist) {
		o.loaded = true
		return nil
	}
	var record overridesRecord
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err == nil && (record.Version != overridesVersion || slices.Contains(record.Overrides, nil)) {
		err = fmt.Errorf("its format is not version %d", overridesVersion)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w; restart the Ceph monitor of this node, then remove the file", o.File, err)
	}
	o.entries = record.Overrides
	o.loaded = true
	return nil
}

func (o *Overrides) save() error {
	if o.File == "" {
		return nil
	}
	if len(o.entries) == 0 {
		if err := os.Remove(o.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.Marshal(overridesRecord{Version: overridesVersion, Overrides: o.entries})
	if err == nil {
		err = atomicfile.Write(o.File, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("record a change of the monitor's settings: %w", err)
	}
	return nil
}

// seconds returns the current value of a setting that is a time.
func (m Monitor) seconds(ctx context.Context, setting string) (float64, error) {
	var values map[string]string
	if err := m.request(ctx, &values, "config get", "var", setting); err != nil {
		return 0, err
	}
	seconds, err := strconv.ParseFloat(values[setting], 64)
	if err != nil {
		return 0, fmt.Errorf("the monitor at %s reports %q for %s, expected a number", m.Socket, values[setting], setting)
	}
	return seconds, nil
}

// runtimeValue returns the value that was set in the running monitor, as with `ceph tell`, or "" if there is none.
func (m Monitor) runtimeValue(ctx context.Context, setting string) (string, error) {
	var response struct {
		Diff map[string]struct{ Override json.RawMessage }
	}
	if err := m.request(ctx, &response, "config diff"); err != nil {
		return "", err
	}
	return strings.Trim(string(response.Diff[setting].Override), `"`), nil
}

func (m Monitor) set(ctx context.Context, setting, value string) error {
	var response struct{ Success *string }
	if err := m.request(ctx, &response, "config set", "var", setting, "val", []string{value}); err != nil {
		return err
	}
	if response.Success == nil {
		return fmt.Errorf("the monitor at %s did not accept %s = %s", m.Socket, setting, value)
	}
	return nil
}

func formatSeconds(seconds float64) string { return strconv.FormatFloat(seconds, 'f', -1, 64) }
