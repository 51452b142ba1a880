package config

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

var volumeSettings = settingTable[core.VolumeSpec]{name: "service.volume", settings: []setting[core.VolumeSpec]{
	{
		key: "lun", kind: kindString, byDefault: isNone, example: `"/dev/disk/by-id/wwn-0x6001405a1b2c3d4e"`,
		about:  "LUN to use instead of an RBD image. For a LUN without a WWN, use its `scsi-2…` or `scsi-1…` link",
		value:  func(v core.VolumeSpec) any { return v.LUN },
		effect: summarized,
	},
	{
		key: "thin", kind: kindBool, byDefault: "false", example: "true",
		about:  "Create the volume on the LUN as an LVM thin volume, which supports snapshots",
		value:  func(v core.VolumeSpec) any { return v.Thin },
		effect: EffectAtOnce, consequence: "an existing volume is not converted",
	},
	{
		key: "pool", kind: kindString, byDefault: isRequired, example: `"keepone"`,
		about:  "Ceph pool. It must not be that of a datastore, whose key is on every hypervisor",
		value:  func(v core.VolumeSpec) any { return v.Pool },
		effect: summarized,
	},
	{
		key: "namespace", kind: kindString, byDefault: isNone, example: `"cloud"`,
		about:  "RBD namespace. keepone's key needs the capability `osd 'profile rbd pool=POOL namespace=NAME'`",
		value:  func(v core.VolumeSpec) any { return v.Namespace },
		effect: summarized,
	},
	{
		key: "image", kind: kindString, byDefault: isRequired, example: `"one"`,
		about:  "Name of the RBD image",
		value:  func(v core.VolumeSpec) any { return v.Image },
		effect: summarized,
	},
	{
		key: "fs", kind: kindString, example: `"xfs"`,
		about:  "File system: `\"ext4\"` or `\"xfs\"`",
		value:  func(v core.VolumeSpec) any { return v.FS },
		effect: EffectStopped, label: "file system",
	},
	{
		key: "mapper", kind: kindString, example: `"krbd"`,
		about:  "`\"krbd\"`: the kernel's RBD client. `\"librbd\"`: a user-space client. `\"auto\"`: each node uses `krbd` if its kernel has the module and supports the Ceph key, and otherwise `librbd`",
		value:  func(v core.VolumeSpec) any { return v.Mapper },
		effect: EffectNextStart, consequence: "a restart on the same node keeps the present client",
	},
}}

// The links that udev creates for a LUN: with an NAA identifier of 8 or 16 bytes, with an EUI-64 of 8, 12 or 16 bytes,
// and with a T10 vendor identifier.
var (
	naaLink = regexp.MustCompile("^" + core.LUNPrefix + "([0-9a-f]{16}){1,2}$")
	euiLink = regexp.MustCompile("^" + core.SCSIPrefix + "2([0-9a-f]{8}){2,4}$")
	t10Link = regexp.MustCompile("^" + core.SCSIPrefix + `1[\w#+.:=@-]{1,249}$`)

	partitionLink = regexp.MustCompile(`-part[0-9]+$`)
)

// lunLink returns the link in udev's spelling, and whether it names a whole LUN.
func lunLink(text string) (link string, ok bool) {
	if t10Link.MatchString(text) {
		return text, !partitionLink.MatchString(text)
	}
	link = strings.ToLower(text)
	return link, naaLink.MatchString(link) || euiLink.MatchString(link)
}

func readLUN(s section, owner string) core.VolumeSpec {
	link, ok := lunLink(s.str("lun", ""))
	volume := core.VolumeSpec{LUN: link, Owner: owner, FS: s.oneOf("fs", "ext4", "ext4", "xfs")}
	volume.Thin = s.boolean("thin")
	if volume.Thin {
		volume.Snapshots = readSnapshots(s)
	}
	if !ok {
		s.problem("lun", fmt.Sprintf("%s is %q: write the whole LUN as %s…, which is the same on each node. `lsblk -o NAME,SIZE,WWN` shows the digits. "+
			"For a LUN without a WWN, write its link %s2… or %[4]s1…", s.fullKey("lun"), volume.LUN, core.LUNPrefix, core.SCSIPrefix))
	}
	return volume
}

func readVolume(s section, owner string) core.VolumeSpec {
	if s.has("lun") && !s.has("pool") && !s.has("image") {
		return readLUN(s, owner)
	}
	if s.str("lun", "") != "" {
		s.problem("lun", s.path+" must have either lun, or pool and image")
	}
	if s.boolean("thin") {
		s.problem("thin", s.fullKey("thin")+" applies only to a LUN: an RBD image supports snapshots without it")
	}
	defaultMapper := core.MapperAuto
	if s.r.hasFormerDefaults {
		defaultMapper = core.MapperKernel
	}
	volume := core.VolumeSpec{
		Pool:      s.required("pool", "keepone"),
		Namespace: s.str("namespace", ""),
		Image:     s.required("image", "frontend"),
		FS:        s.oneOf("fs", "ext4", "ext4", "xfs"),
		Mapper:    s.oneOf("mapper", defaultMapper, core.MapperKernel, core.MapperLibrary, core.MapperAuto),
	}
	volume.Snapshots = readSnapshots(s)
	if s.has("cache") {
		volume.Cache = readCache(s.table("cache"), volume.Mapper)
	}
	for _, part := range []struct{ key, text string }{{"pool", volume.Pool}, {"namespace", volume.Namespace}, {"image", volume.Image}} {
		if strings.ContainsAny(part.text, "/@ \t\n\x00") {
			s.problem(part.key, fmt.Sprintf("%s is %q: it must not contain /, @ or whitespace", s.fullKey(part.key), part.text))
		}
	}
	return volume
}

// checkLUNs reports LUNs under Pacemaker, whose resource agents do not support them.
func checkLUNs(doc document) {
	for _, service := range doc.services {
		if service.Volume.LUN != "" && doc.manager == core.ManagerPacemaker {
			service.at.table("volume").problem("lun", `a LUN can't be used with manager = "pacemaker"`)
		}
	}
}
