package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
)

// writeCephFiles writes the missing files of the Ceph client. It never replaces a file, and prints how existing
// ones differ from the cluster's.
func writeCephFiles(c *console.Console, ceph config.Ceph, files *pki.CephFiles) error {
	if files == nil {
		return nil
	}
	if files.Problem != "" {
		c.Notice("The cluster did not send all files of the Ceph client: %s. Copy them from another node.", files.Problem)
	}
	for _, file := range []struct {
		path string
		text []byte
		mode fs.FileMode
	}{{ceph.Conf, files.Conf, 0o644}, {ceph.Keyring, files.Keyring, 0o600}} {
		if len(file.text) == 0 {
			continue
		}
		have, err := os.ReadFile(file.path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if err := os.MkdirAll(filepath.Dir(file.path), 0o755); err != nil {
				return fmt.Errorf("write %s: %w", file.path, err)
			}
			if err := atomicfile.Write(file.path, file.text, file.mode); err != nil {
				return fmt.Errorf("write %s: %w", file.path, err)
			}
		case err != nil:
			return fmt.Errorf("read %s: %w", file.path, err)
		default:
			if keys := differentKeys(string(have), string(file.text)); len(keys) > 0 {
				c.Notice("%s already exists and was not changed. It differs from the cluster's in %s. "+
					"If this node can't reach Ceph, copy the file from another node.", file.path, strings.Join(keys, ", "))
			}
		}
	}
	return nil
}

// differentKeys returns the keys whose values differ in two Ceph files, such as "[global] fsid". It omits the
// values, which may be secret.
func differentKeys(a, b string) []string {
	first, second := cephValues(a), cephValues(b)
	all := maps.Clone(first)
	maps.Copy(all, second)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool { return first[key] == second[key] })
}

// cephValues returns the values of a file of Ceph, by section and key. Ceph reads "mon host" and
// "mon_host" as the same key.
func cephValues(text string) map[string]string {
	values, section := map[string]string{}, ""
	for line := range bytes.Lines([]byte(text)) {
		row := strings.TrimSpace(string(line))
		switch key, value, isValue := strings.Cut(row, "="); {
		case row == "" || row[0] == '#' || row[0] == ';':
		case row[0] == '[':
			section = row
		case isValue:
			key = strings.ReplaceAll(strings.Join(strings.Fields(key), "_"), "-", "_")
			values[section+" "+key] = strings.TrimSpace(value)
		}
	}
	return values
}
