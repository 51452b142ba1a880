package apparmor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// cachedFiles returns the paths of a profile in a cache of the parser, one for each kernel that has it.
func cachedFiles(cache, name string) ([]string, error) {
	kernels, err := os.ReadDir(cache)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read AppArmor's cache: %w", err)
	}
	var paths []string
	for _, kernel := range kernels {
		if !kernel.IsDir() {
			continue
		}
		path := filepath.Join(cache, kernel.Name(), name)
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// readCache returns the compiled forms of a profile, without their Source.
func readCache(cache, name string) ([]prepared, error) {
	paths, err := cachedFiles(cache, name)
	if err != nil {
		return nil, err
	}
	var all []prepared
	for _, path := range paths {
		kernel := filepath.Dir(path)
		info, statErr := os.Stat(path)
		compiled, readErr := os.ReadFile(path)
		features, featuresErr := os.ReadFile(filepath.Join(kernel, featuresFile))
		if err := errors.Join(statErr, readErr, featuresErr); err != nil {
			return nil, fmt.Errorf("read AppArmor's cache: %w", err)
		}
		all = append(all, prepared{Compiled: compiled, ModTime: info.ModTime(), Kernel: filepath.Base(kernel), Features: features})
	}
	return all, nil
}

// writeCache adds the compiled profile to a cache of the parser.
func (p prepared) writeCache(cache, name string) error {
	kernel := filepath.Join(cache, p.Kernel)
	if err := errors.Join(os.MkdirAll(cache, 0o755), os.MkdirAll(kernel, 0o700)); err != nil {
		return fmt.Errorf("write AppArmor's cache: %w", err)
	}
	// Other containers use the directory too. A power cut may have left its description empty.
	features := filepath.Join(kernel, featuresFile)
	if info, err := os.Stat(features); err != nil || info.Size() == 0 {
		if err := os.WriteFile(features, p.Features, 0o644); err != nil {
			_ = os.Remove(features)
			return fmt.Errorf("write AppArmor's cache: %w", err)
		}
	}
	if err := writeDated(filepath.Join(kernel, name), p.Compiled, p.ModTime); err != nil {
		return fmt.Errorf("write AppArmor's cache: %w", err)
	}
	return nil
}

// removeCached removes a profile from LXC's cache, for all kernels.
func (n Node) removeCached(name string) error {
	paths, err := cachedFiles(n.LXCCache, name)
	if err != nil {
		return err
	}
	for _, path := range paths {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("clear AppArmor's cache: %w", err)
		}
	}
	return nil
}

// writeDated writes a file with a modification time. It does not sync, because each start writes its files again.
func writeDated(path string, content []byte, modified time.Time) error {
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return err
	}
	return os.Chtimes(path, time.Time{}, modified)
}
