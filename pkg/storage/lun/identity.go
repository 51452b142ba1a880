package lun

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The name of a LUN is the link that udev makes for it in /dev/disk/by-id.

// The types of designators in INQUIRY's page 0x83 (SPC-4).
const designatorT10, designatorEUI, designatorNAA = 1, 2, 3

type designator struct {
	kind   byte
	isText bool
	value  []byte
}

// parseIdentity returns the names of a logical unit in page 0x83, in udev's order of preference.
func parseIdentity(page []byte) (names []string) {
	const headSize, codeSetASCII = 4, 2
	if len(page) < headSize {
		return nil
	}
	var found []designator
	rest := page[headSize:min(len(page), headSize+int(big.Uint16(page[2:])))]
	for len(rest) >= headSize && len(rest) >= headSize+int(rest[3]) {
		end := headSize + int(rest[3])
		// The kind includes the bits of the association, so the designators of ports match no constant.
		d := designator{kind: rest[1] & 0x3f, isText: rest[0]&0xf == codeSetASCII, value: rest[headSize:end]}
		if len(d.value) > 0 && d.kind >= designatorT10 && d.kind <= designatorNAA {
			found = append(found, d)
		}
		rest = rest[end:]
	}
	slices.SortStableFunc(found, func(a, b designator) int { return cmp.Compare(b.rank(), a.rank()) })
	for _, d := range found {
		names = append(names, d.name())
	}
	return names
}

// rank is higher for a better designator. Among those of NAA, the formats 6 and 5 are unique worldwide.
func (d designator) rank() byte {
	format := d.value[0] >> 4
	if d.kind == designatorNAA && (format == 5 || format == 6) {
		return format
	}
	return d.kind
}

var (
	whiteSpace    = regexp.MustCompile(`\s+`)
	notInUdevLink = regexp.MustCompile(`[^\w#+.:=@-]`)
)

func (d designator) name() string {
	if d.kind == designatorNAA {
		return core.LUNPrefix + hex.EncodeToString(d.value)
	}
	if !d.isText {
		return fmt.Sprintf("%s%d%x", core.SCSIPrefix, d.kind, d.value)
	}
	text, _, _ := strings.Cut(fmt.Sprintf("%d%s", d.kind, d.value), "\x00")
	text = whiteSpace.ReplaceAllString(strings.TrimSpace(text), "_")
	return core.SCSIPrefix + notInUdevLink.ReplaceAllString(text, "_")
}

// nameOf returns the name of the LUN that a disk belonged to at its last scan, or "". A LUN has only its best
// name, because the other ones may not be unique.
func (l layout) nameOf(disk string) string {
	wwid := l.read(disk, "device/wwid")
	if digits, ok := strings.CutPrefix(wwid, "naa."); ok {
		return core.LUNPrefix + strings.ToLower(digits)
	}
	// The kernel prefers some other designators to a world wide name, and udev does not.
	page, _ := os.ReadFile(filepath.Join(l.sys, "block", disk, "device/vpd_pg83")) // the disk may have none, or be gone
	if names := parseIdentity(page); len(names) > 0 {
		return names[0]
	}
	if digits, ok := strings.CutPrefix(wwid, "eui."); ok {
		return core.SCSIPrefix + "2" + strings.ToLower(digits)
	}
	return ""
}

// hashPrefix begins the ID of a LUN without a world wide name.
const hashPrefix = "x"

// idOf returns at most 32 letters and digits that stand for a LUN in its header, and in the names of devices.
func idOf(spec core.VolumeSpec) string {
	if wwn := spec.WWN(); wwn != "" {
		return wwn
	}
	return fmt.Sprintf("%s%.15x", hashPrefix, sha256.Sum256([]byte(spec.Name())))
}

// describeID returns the name of the LUN with an ID, for a message.
func describeID(id string) string {
	if strings.HasPrefix(id, hashPrefix) {
		return "another LUN"
	}
	return fmt.Sprintf("wwn-0x%.32s", id)
}
