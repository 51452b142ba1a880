package backup

import (
	"crypto/rand"
	_ "embed" // for the texts of README.txt
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

const (
	markFile    = "keepone-backups.json"
	readmeFile  = "README.txt"
	idLength    = 8
	biggestMark = 64 << 10
)

var (
	//go:embed readme.txt
	plainReadme []byte
	//go:embed readme_encrypted.txt
	encryptedReadme []byte
)

// mark is the content of the file that marks a directory as one for backups.
type mark struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Key    string `json:"key,omitempty"` // fingerprint, in an encrypted directory
}

// layout is a format of a directory. The names of the files differ, so both can exist side by side during a conversion.
type layout struct {
	format      int
	manifestEnd string
	diffEnd     string
}

var (
	plainLayout     = layout{format: 1, manifestEnd: ".json", diffEnd: ".rbd-diff"}
	encryptedLayout = layout{format: 2, manifestEnd: ".manifest", diffEnd: ".rbd-diff.age"}
)

// stem returns the name of a backup's files without their ends.
func (l layout) stem(b Backup) string { return strings.TrimSuffix(b.File, l.diffEnd) }

// Browse opens a directory in order to list its backups without a key. Without the mark it returns ErrNotPrepared, because
// the share may not be mounted, and the backups would then go to the node's own disk.
func Browse(path string) (Directory, error) {
	file := filepath.Join(path, markFile)
	text, err := readSmall(file, biggestMark)
	if errors.Is(err, fs.ErrNotExist) {
		return Directory{}, ErrNotPrepared
	}
	if err != nil {
		return Directory{}, err
	}
	var m mark
	if err := json.Unmarshal(text, &m); err != nil {
		return Directory{}, fmt.Errorf("read %s: %w", file, err)
	}
	d := Directory{Path: path, ID: m.ID, fingerprint: m.Key}
	switch m.Format {
	case plainLayout.format:
		d.layout = plainLayout
	case encryptedLayout.format:
		d.layout = encryptedLayout
	default:
		return Directory{}, fmt.Errorf("%s contains backups of format %d, but this version supports formats up to %d", path, m.Format, encryptedLayout.format)
	}
	if len(m.ID) != idLength || strings.Trim(m.ID, "abcdefghijklmnopqrstuvwxyz234567") != "" {
		return Directory{}, fmt.Errorf("%s has no valid id", file)
	}
	return d, nil
}

// Open opens a directory that Prepare has marked. keys is the text of an identity file, or empty for a plain directory.
// With keys it returns ErrNotEncrypted for a plain one, because whoever can write there could have replaced the mark.
func Open(path, keys string) (Directory, error) {
	d, err := Browse(path)
	switch {
	case err != nil:
		return d, err
	case keys == "" && d.IsEncrypted():
		return Directory{}, ErrNoKey
	case keys == "":
		return d, nil
	case !d.IsEncrypted():
		return Directory{}, ErrNotEncrypted
	}
	all, err := parseKeys(keys)
	if err != nil {
		return Directory{}, err
	}
	i := slices.IndexFunc(all, func(k *key) bool { return k.fingerprint() == d.fingerprint })
	if i < 0 {
		return Directory{}, ErrWrongKey
	}
	d.key = all[i]
	return d, nil
}

// Prepare marks a directory for backups, and opens it like Open. The first of the keys encrypts the backups. It creates
// the last folder of the path if it is missing. A marked directory stays as it is.
func Prepare(path, keys string) (Directory, error) {
	if d, err := Open(path, keys); !errors.Is(err, ErrNotPrepared) {
		return d, err
	}
	if err := os.Mkdir(path, folderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return Directory{}, err
	}
	d := Directory{Path: path, ID: strings.ToLower(rand.Text()[:idLength]), layout: plainLayout}
	// Plain backups whose mark was lost must stay readable.
	plainFiles, err := d.PlainFiles()
	if err != nil {
		return Directory{}, err
	}
	if keys != "" && len(plainFiles) == 0 {
		d, err = d.encryptedWith(keys)
		if err != nil {
			return Directory{}, err
		}
	}
	if err := d.writeMark(); err != nil {
		return Directory{}, err
	}
	return Open(path, keys)
}

// encryptedWith returns d in the encrypted layout, with the first of the keys.
func (d Directory) encryptedWith(keys string) (Directory, error) {
	all, err := parseKeys(keys)
	if err != nil {
		return Directory{}, err
	}
	return Directory{Path: d.Path, ID: d.ID, layout: encryptedLayout, fingerprint: all[0].fingerprint(), key: all[0]}, nil
}

// writeMark writes README.txt, and then the mark.
func (d Directory) writeMark() error {
	readme := plainReadme
	if d.IsEncrypted() {
		readme = encryptedReadme
	}
	if err := atomicfile.WriteShared(filepath.Join(d.Path, readmeFile), readme, fileMode); err != nil {
		return err
	}
	text, err := json.Marshal(mark{Format: d.layout.format, ID: d.ID, Key: d.fingerprint})
	if err != nil {
		return err
	}
	return atomicfile.WriteShared(filepath.Join(d.Path, markFile), append(text, '\n'), fileMode)
}

// PlainFiles returns the paths of the backups' data that is not encrypted.
func (d Directory) PlainFiles() ([]string, error) {
	services, err := d.services()
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, service := range services {
		entries, err := os.ReadDir(d.folder(service))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), plainLayout.diffEnd) {
				paths = append(paths, filepath.Join(d.folder(service), e.Name()))
			}
		}
	}
	return paths, nil
}
