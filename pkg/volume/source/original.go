package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

const (
	// LXCPath is the directory of LXC's containers.
	LXCPath = "/var/lib/lxc"
	// disabledConfig is the config of an original that must not start. LXC does not know a container without the file config.
	disabledConfig = "config.moved-to-keepone"

	rootfsKey    = "lxc.rootfs.path"
	autoStartKey = "lxc.start.auto"
)

// Original is the directory of the LXC container on this node of which a new volume is a copy, or "" if there is none.
type Original string

// FindOriginal returns the original of the front-end that was unpacked into dir. It refuses a front-end whose original is on
// another machine and starts when that boots, because two front-ends would then manage the same VMs (I1).
func FindOriginal(dir, lxcPath string) (Original, error) {
	_, err := os.Lstat(filepath.Join(dir, "rootfs/etc/one/oned.conf"))
	if errors.Is(err, fs.ErrNotExist) { // any other container may be a template
		return "", nil
	}
	imported, err := readConfig(filepath.Join(dir, "config"))
	if err != nil {
		return "", err
	}
	rootfs := imported.value(rootfsKey)
	if rootfs == "" { // LXC has not run it with this config
		return "", nil
	}
	candidates, _ := filepath.Glob(filepath.Join(lxcPath, "*"))
	// The value is a path, maybe after the type of its storage and the lower layers of an overlay.
	if path := rootfs[strings.LastIndexByte(rootfs, ':')+1:]; filepath.IsAbs(path) {
		candidates = append(candidates, filepath.Dir(path))
	}
	for _, candidate := range candidates {
		for _, name := range []string{"config", disabledConfig} {
			// Most candidates are other containers, or none.
			if other, err := readConfig(filepath.Join(candidate, name)); err == nil && other.isOfSameContainer(imported) {
				return Original(candidate), nil
			}
		}
	}
	if auto := imported.value(autoStartKey); auto != "" && auto != "0" {
		return "", &fault.Failure{Code: fault.CodeContainerConfig, Message: fmt.Sprintf(
			"the original of this front-end is not on this node, and would start again when its machine boots. Set %s = 0 in its config there, "+
				"and in the copy that you pass to this command", autoStartKey)}
	}
	return "", nil
}

// Disable keeps LXC from starting the original. It refuses one that runs, and leaves that as it is.
func (o Original) Disable(ctx context.Context, step func(string, ...any)) error {
	if o == "" {
		return nil
	}
	dir := string(o)
	config, disabled := filepath.Join(dir, "config"), filepath.Join(dir, disabledConfig)
	if _, err := os.Lstat(config); errors.Is(err, fs.ErrNotExist) { // by an earlier attempt
		return nil
	}
	out, err := program.Output(ctx, "lxc-info", "--lxcpath", filepath.Dir(dir), "--name", filepath.Base(dir), "--state", "--no-humanize")
	if err != nil {
		return fmt.Errorf("find out whether the original container in %s runs: %w", dir, err)
	}
	if !slices.Contains(strings.Fields(string(out)), "STOPPED") {
		return &fault.Failure{Code: fault.CodeContainerConfig, Message: fmt.Sprintf(
			"the original container in %s is running: stop it with `lxc-stop -P %s -n %s`, and import a new copy", dir, filepath.Dir(dir), filepath.Base(dir))}
	}
	if err := errors.Join(os.Rename(config, disabled), atomicfile.SyncDir(dir)); err != nil {
		return fmt.Errorf("disable the original container: %w", err)
	}
	step("the original container can't start any more, because its config is renamed to %s", disabled)
	return nil
}

// restoreConfig gives the copy of a disabled original its config, so that an import can be repeated.
func restoreConfig(dir string) error {
	config := filepath.Join(dir, "config")
	if _, err := os.Lstat(config); err == nil {
		return nil
	}
	if err := os.Rename(filepath.Join(dir, disabledConfig), config); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// lxcConfig contains the settings of a container in their order.
type lxcConfig []setting

type setting struct{ key, value string }

func readConfig(path string) (lxcConfig, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the container's config: %w", err)
	}
	var config lxcConfig
	for line := range strings.Lines(string(text)) {
		key, value, isSetting := strings.Cut(strings.TrimSpace(line), "=")
		if isSetting && !strings.HasPrefix(key, "#") {
			config = append(config, setting{strings.TrimSpace(key), strings.TrimSpace(value)})
		}
	}
	return config, nil
}

// value returns the last value of a key, or "".
func (c lxcConfig) value(key string) string {
	for _, s := range slices.Backward(c) {
		if s.key == key {
			return s.value
		}
	}
	return ""
}

// isOfSameContainer compares what tells containers apart. An operator may have changed other settings in the copy.
func (c lxcConfig) isOfSameContainer(other lxcConfig) bool {
	return !slices.ContainsFunc([]string{rootfsKey, "lxc.uts.name", "lxc.net.0.hwaddr"}, func(key string) bool {
		return other.value(key) != "" && c.value(key) != other.value(key)
	})
}
