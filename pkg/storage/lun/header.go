package lun

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Area is the size of keepone's own area at the start of a LUN. The file system follows it.
const Area = 1 << 20

const (
	magic = "keepone lun "
	// headerSize is the smallest block, which a target writes whole or not at all.
	headerSize = 512
)

// Header is in the first block: a line with magic, version and checksum, and a line of JSON. See docs/dev/formats.md.
type Header struct {
	WWN string // of the LUN on which it was written; see idOf
	// Owner names cluster and service; see ownerTag. Versions of level 15 do not write it.
	Owner string `json:",omitempty"`
	Size  uint64 // of the volume, with Area
	Epoch core.Epoch
	// Started is the epoch of the newest holder. Fences and jobs raise only Epoch.
	Started core.Epoch
	Making  string `json:",omitempty"` // when a job began that has not completed the volume
	// Adoption is set with Making: the adoption that can continue the file system, storage.AdoptionUndone or a storage.LeftMark.
	Adoption string `json:",omitempty"`

	// A thin volume also has a volume group, a size, and possibly a rollback request.
	Group    string `json:",omitempty"`
	ThinSize uint64 `json:",omitempty"`
	Rollback string `json:",omitempty"`
}

// ownerTag returns core.VolumeSpec.Owner in at most 32 bytes, because the header must fit into one block.
func ownerTag(owner string) string {
	if len(owner) <= 32 {
		return owner
	}
	return fmt.Sprintf("%.23s~%08x", owner, crc32.ChecksumIEEE([]byte(owner)))
}

// Own returns the header as that of this LUN and its service.
func (u *Unit) Own(h Header) Header {
	h.WWN = u.id
	h.Owner = ownerTag(u.spec.Owner)
	return h
}

func (h Header) encode(block []byte) error {
	text, _ := json.Marshal(h) // texts and numbers
	clear(block)
	if all := fmt.Sprintf("%s1 %08x\n%s\n", magic, crc32.ChecksumIEEE(text), text); copy(block[:headerSize], all) < len(all) {
		return fmt.Errorf("it has no room for %s", text)
	}
	return nil
}

// parseHeader returns nil for a block without one.
func parseHeader(block []byte) (*Header, error) {
	rest, has := bytes.CutPrefix(block, []byte(magic))
	if !has {
		return nil, nil
	}
	first, rest, _ := bytes.Cut(rest, []byte("\n"))
	text, _, _ := bytes.Cut(rest, []byte("\n"))
	if !bytes.HasPrefix(first, []byte("1 ")) {
		return nil, errors.New("a later version of keepone has written its first block")
	}
	var h Header
	if string(first) != fmt.Sprintf("1 %08x", crc32.ChecksumIEEE(text)) || json.Unmarshal(text, &h) != nil || h.Size <= Area {
		return nil, errors.New("its first block is damaged")
	}
	return &h, nil
}
