package config

import (
	"regexp"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

func volumeSettings(v *core.VolumeSpec) settingTable {
	return settingTable{name: "service.volume", settings: []setting{
		{
			key: "lun", example: `"/dev/disk/by-id/wwn-0x6001405a1b2c3d4e"`,
			field:  stringField{to: &v.LUN, check: checkLUN},
			about:  "LUN to use instead of an RBD image. For a LUN without a WWN, use its `scsi-2…` or `scsi-1…` link",
			effect: summarized,
		},
		{
			key: "thin", example: "true",
			field:  boolField{to: &v.Thin},
			about:  "Create the volume on the LUN as an LVM thin volume, which supports snapshots",
			effect: EffectAtOnce, consequence: "an existing volume is not converted",
		},
		{
			key: "pool", isRequired: true, example: `"keepone"`,
			field:  stringField{to: &v.Pool, check: checkCephName},
			about:  "Ceph pool. It must not be that of a datastore, whose key is on every hypervisor",
			effect: summarized,
		},
		{
			key: "namespace", example: `"cloud"`,
			field:  stringField{to: &v.Namespace, check: checkCephName},
			about:  "RBD namespace. keepone's key needs the capability `osd 'profile rbd pool=POOL namespace=NAME'`",
			effect: summarized,
		},
		{
			key: "image", isRequired: true, example: `"one"`,
			field:  stringField{to: &v.Image, check: checkCephName},
			about:  "Name of the RBD image",
			effect: summarized,
		},
		{
			key: "fs", example: `"xfs"`,
			field:  stringField{to: &v.FS, byDefault: "ext4", oneOf: []string{"ext4", "xfs"}},
			about:  "File system: `\"ext4\"` or `\"xfs\"`",
			effect: EffectStopped, label: "file system",
		},
		{
			key: "mapper", example: `"krbd"`,
			field:  stringField{to: &v.Mapper, byDefault: core.MapperAuto, oneOf: []string{core.MapperKernel, core.MapperLibrary, core.MapperAuto}},
			about:  "`\"krbd\"`: the kernel's RBD client. `\"librbd\"`: a user-space client. `\"auto\"`: each node uses `krbd` if its kernel has the module and supports the Ceph key, and otherwise `librbd`",
			effect: EffectNextStart, consequence: "a restart on the same node keeps the present client",
		},
	}}
}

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

func checkLUN(at keyAt, text string) string {
	link, ok := lunLink(text)
	if !ok {
		at.refuse(" is %q: write the whole LUN as %s…, which is the same on each node. `lsblk -o NAME,SIZE,WWN` shows the digits. "+
			"For a LUN without a WWN, write its link %s2… or %[3]s1…", link, core.LUNPrefix, core.SCSIPrefix)
	}
	return link
}

func checkCephName(at keyAt, name string) string {
	if strings.ContainsAny(name, "/@ \t\n\x00") {
		at.refuse(" is %q: it must not contain /, @ or whitespace", name)
	}
	return name
}

func readLUN(s section, owner string) core.VolumeSpec {
	volume := core.VolumeSpec{Owner: owner}
	volumeSettings(&volume).only("lun", "thin", "fs").read(s)
	if volume.Thin {
		volume.Snapshots = readSnapshots(s)
	}
	return volume
}

func readVolume(s section, owner string) (volume core.VolumeSpec) {
	hasLUN := s.has("lun") && !s.isEmpty("lun")
	if hasLUN && !s.has("pool") && !s.has("image") {
		return readLUN(s, owner)
	}
	volumeSettings(&volume).read(s)
	if hasLUN {
		s.problem("lun", s.path+" must have either lun, or pool and image")
	}
	if volume.Thin {
		s.problem("thin", s.fullKey("thin")+" applies only to a LUN: an RBD image supports snapshots without it")
	}
	if s.r.hasFormerDefaults && !s.has("mapper") {
		volume.Mapper = core.MapperKernel
	}
	volume.Snapshots = readSnapshots(s)
	if s.has("cache") {
		volume.Cache = readCache(s.table("cache"), volume.Mapper)
	}
	return volume
}

// checkLUNs reports LUNs under Pacemaker, whose resource agents do not support them.
func checkLUNs(doc document) {
	for _, service := range doc.services {
		if service.Volume.LUN != "" && doc.top.Manager == core.ManagerPacemaker {
			service.at.table("volume").problem("lun", `a LUN can't be used with manager = "pacemaker"`)
		}
	}
}
