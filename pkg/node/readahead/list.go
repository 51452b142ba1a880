package readahead

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

const (
	listVersion = 1
	// The limits of a list. A start of OpenNebula uses about 3,000 files and 150 MB.
	maxFiles     = 20_000
	maxBytes     = 512 << 20
	maxListBytes = 16 << 20
)

// list contains the files and directories of a start, in the order in which they were first opened.
type list []file

type file struct {
	Path  string // in the container
	Parts []part `json:",omitempty"`
}

// part is the offset and the length of a range, in bytes.
type part [2]int64

type storedList struct {
	Version int
	Files   list
}

func load(path string) (list, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var stored storedList
	if err := json.NewDecoder(io.LimitReader(f, maxListBytes)).Decode(&stored); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if stored.Version != listVersion {
		return nil, fmt.Errorf("read %s: it has version %d, expected %d", path, stored.Version, listVersion)
	}
	return stored.Files.limited(), nil
}

func save(path string, files list) error {
	text, err := json.Marshal(storedList{Version: listVersion, Files: files.limited()})
	if err == nil {
		err = atomicfile.Write(path, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the files to read ahead: %w", err)
	}
	return nil
}

// limited returns the beginning of the list that is within the limits. It skips parts that are invalid or too large.
func (l list) limited() list {
	var kept list
	left := int64(maxBytes)
	for _, f := range l[:min(len(l), maxFiles)] {
		one := file{Path: f.Path}
		for _, p := range f.Parts {
			offset, length := p[0], p[1]
			if offset >= 0 && length > 0 && length <= left {
				one.Parts = append(one.Parts, p)
				left -= length
			}
		}
		kept = append(kept, one)
	}
	return kept
}
