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

var cacheSettings = settingTable[core.CacheSpec]{name: "service.volume.cache", diffPrefix: "cache: ", settings: []setting[core.CacheSpec]{
	{
		key: "volume_group", kind: kindString, byDefault: isRequired, example: `"ssd"`,
		about:  "LVM volume group, with the same name on every node that has one",
		value:  func(c core.CacheSpec) any { return c.Group },
		effect: summarized,
	},
	{
		key: "size", kind: kindSize, byDefault: isRequired, example: `"20G"`,
		about:  "At least `\"64M\"`",
		value:  func(c core.CacheSpec) any { return phrase.SizeSetting(c.Size) },
		effect: summarized,
	},
	{
		key: "mode", kind: kindString, example: `"writethrough"`,
		about:  "The only mode: a write is acknowledged once it is in Ceph",
		value:  func(core.CacheSpec) any { return cacheModeWriteThrough },
		effect: summarized,
	},
}}

func readCache(s section, mapper string) core.CacheSpec {
	cache := core.CacheSpec{Group: s.required("volume_group", "ssd")}
	if cache.Group != "" && !volumeGroupName.MatchString(cache.Group) {
		s.problem("volume_group", fmt.Sprintf("%s is %q: that is not a valid LVM volume group name", s.fullKey("volume_group"), cache.Group))
	}
	if text := s.required("size", "20G"); text != "" {
		size, err := ParseSize(text)
		switch {
		case err != nil:
			s.problem("size", fmt.Sprintf("%s: %v", s.fullKey("size"), err))
		case size < minCacheSize:
			s.problem("size", fmt.Sprintf("%s is %s: it must be at least %s", s.fullKey("size"), text, phrase.SizeSetting(minCacheSize)))
		}
		cache.Size = size
	}
	if s.str("mode", cacheModeWriteThrough) == "writeback" {
		// I8: acknowledged data would be on a disk that is lost with its node.
		s.problem("mode", fmt.Sprintf("%s is \"writeback\": a failover would lose data that is only in the cache. "+
			"Use %q, or leave mode out", s.fullKey("mode"), cacheModeWriteThrough))
	} else {
		s.oneOf("mode", cacheModeWriteThrough, cacheModeWriteThrough)
	}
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
		if size, err := ParseSize(plain); err == nil { // not accepted, because older versions refuse the blank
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
