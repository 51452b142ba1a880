package config

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// cacheModeWriteThrough is the only mode that loses no data in a failover.
const cacheModeWriteThrough = "writethrough"

// minCacheSize is the smallest useful size, because of the cache's metadata.
const minCacheSize = 64 << 20

// volumeGroupName matches the names that LVM allows.
var volumeGroupName = regexp.MustCompile(`^[A-Za-z0-9+_.][A-Za-z0-9+_.-]{0,62}$`)

func cacheSettings(c *core.CacheSpec) settingTable {
	return settingTable{name: "service.volume.cache", diffPrefix: "cache: ", settings: []setting{
		{
			key: "volume_group", isRequired: true, example: `"ssd"`,
			field:  stringField{to: &c.Group, check: checkVolumeGroup},
			about:  "LVM volume group, with the same name on every node that has one",
			effect: summarized,
		},
		{
			key: "size", isRequired: true, example: `"20G"`,
			field: specialField{
				is:    kindSize,
				read:  func(at keyAt) { c.Size = readCacheSize(at) },
				value: func() any { return phrase.SizeSetting(c.Size) },
			},
			about:  "At least `\"64M\"`",
			effect: summarized,
		},
		{
			key: "mode", example: `"writethrough"`,
			field:  specialField{is: kindString, read: checkCacheMode, value: func() any { return cacheModeWriteThrough }},
			about:  "The only mode: a write is acknowledged once it is in Ceph",
			effect: summarized,
		},
	}}
}

func checkVolumeGroup(at keyAt, name string) string {
	if !volumeGroupName.MatchString(name) {
		at.refuse(" is %q: that is not a valid LVM volume group name", name)
	}
	return name
}

func readCacheSize(at keyAt) uint64 {
	text, ok := at.text()
	if !ok {
		return 0
	}
	size, err := ParseSize(text)
	switch {
	case err != nil:
		at.refuse(": %v", err)
	case size < minCacheSize:
		at.refuse(" is %s: it must be at least %s", text, phrase.SizeSetting(minCacheSize))
	}
	return size
}

func checkCacheMode(at keyAt) {
	switch mode, ok := at.text(); {
	case !ok || mode == cacheModeWriteThrough:
	case mode == "writeback": // I8: acknowledged data would be on a disk that is lost with its node
		at.refuse(" is %q: a failover would lose data that is only in the cache. Use %q, or leave mode out", mode, cacheModeWriteThrough)
	default:
		at.refuse(" is %q: it must be one of %s", mode, cacheModeWriteThrough)
	}
}

func readCache(s section, mapper string) (cache core.CacheSpec) {
	cacheSettings(&cache).read(s)
	if mapper != core.MapperKernel && mapper != core.MapperAuto {
		s.problem("", fmt.Sprintf("%s needs mapper = \"krbd\" or \"auto\", and mapper is %q", s.path, mapper))
	}
	return cache
}

func formatCache(c core.CacheSpec) string {
	if c == (core.CacheSpec{}) {
		return ""
	}
	return phrase.SizeSetting(c.Size) + " in " + c.Group
}

// ParseSize parses a size such as 512M, 20G or 1T, in powers of 1024 like Ceph.
func ParseSize(text string) (uint64, error) {
	wrong := fmt.Errorf("%q is not a size: write a whole number with M, G or T, such as 20G", text)
	if plain := strings.Join(strings.Fields(text), ""); plain != text {
		if size, err := ParseSize(plain); err == nil { // not accepted, because the previous release refuses the blank
			wrong = fmt.Errorf("%q is not a size: write %s", text, phrase.SizeSetting(size))
		}
		return 0, wrong
	}
	number := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(text), "B"), "I")
	if number == "" {
		return 0, wrong
	}
	shift, ok := map[byte]uint{'M': 20, 'G': 30, 'T': 40}[number[len(number)-1]]
	if !ok {
		return 0, wrong
	}
	n, err := strconv.ParseUint(number[:len(number)-1], 10, 64)
	if err != nil || n == 0 || n > math.MaxUint64>>shift {
		return 0, wrong
	}
	return n << shift, nil
}
