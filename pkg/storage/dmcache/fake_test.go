package dmcache

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// fake has the parts of LVM and the device mapper that a cache uses. The real ones pass the same
// tests.
type fake struct {
	image   string
	volumes map[string]*fakeVolume
	devices map[string]string // name: table
	loaded  map[string]string // tables that are not used yet
	failed  map[string]bool   // devices whose paths have all failed
	waiting map[string]bool   // suspended devices
	sectors int
	broken  bool
	hits    int
}

// fakeVolume has the data that a cache with this metadata would return.
type fakeVolume struct {
	mib    int
	tags   []string
	cached string

	inactive     bool
	unlinked     bool // active, but without its link in /dev
	openedByUdev bool // until the next report
}

func (v *fakeVolume) hasLink() bool { return v != nil && !v.inactive && !v.unlinked }

const fakeGroupSize = 400 // MiB

func newFake(*testing.T) testNode {
	return &fake{
		volumes: map[string]*fakeVolume{}, devices: map[string]string{}, sectors: 2097152,
		loaded: map[string]string{}, failed: map[string]bool{}, waiting: map[string]bool{},
	}
}

func (f *fake) Group() string       { return "ssd" }
func (f *fake) Image() string       { return "/dev/rbd0" }
func (f *fake) Write(text string)   { f.image = text }
func (f *fake) Enlarge()            { f.sectors *= 2 }
func (f *fake) BreakDisk()          { f.broken = true }
func (f *fake) Foreign(name string) { f.volumes[name] = &fakeVolume{mib: 4} }

func (f *fake) OpenBriefly(name string) { f.volumes[name].openedByUdev = true }
func (f *fake) Unlink(name string)      { f.volumes[name].unlinked = true }

func (f *fake) Deactivate() {
	for _, v := range f.volumes {
		v.inactive = true
	}
}

func (f *fake) Volumes() map[string]int {
	all := map[string]int{}
	for name, v := range f.volumes {
		all[name] = v.mib
	}
	return all
}

// Read returns the data in the cache, even if the image has changed since.
func (f *fake) Read(device string) string {
	meta := f.volumes["keepone-one-meta"]
	if device == f.Image() || f.broken {
		return f.image
	}
	if meta.cached == "" {
		meta.cached = f.image
	}
	f.hits++
	return meta.cached
}

func failed(binary, output string) error {
	return &program.Error{Program: binary, Code: 5, Output: output, Err: fmt.Errorf("exit status 5")}
}

func (f *fake) Run(_ context.Context, argv ...string) ([]byte, error) {
	last := argv[len(argv)-1]
	name := last[strings.LastIndexByte(last, '/')+1:]
	flag := func(key string) string {
		if i := slices.Index(argv, key); i >= 0 {
			return argv[i+1]
		}
		return ""
	}
	switch argv[0] {
	case "lvs":
		return f.report(strings.Split(flag("--options"), ","), slices.Contains(argv, "--binary"))
	case "lvcreate":
		size, _ := strconv.Atoi(strings.TrimSuffix(flag("--size"), "b"))
		v := &fakeVolume{mib: (size + 4<<20 - 1) >> 22 << 2, tags: []string{flag("--addtag")}}
		used := 0
		for _, other := range f.volumes {
			used += other.mib
		}
		if used+v.mib > fakeGroupSize {
			return nil, failed("lvcreate", "insufficient free space")
		}
		f.volumes[flag("--name")] = v
	case "lvremove":
		delete(f.volumes, name)
	case "lvchange":
		if flag("--activate") == "y" {
			f.volumes[name].inactive = false
		}
		if tag := flag("--addtag"); tag != "" {
			f.volumes[name].tags = append(f.volumes[name].tags, tag)
		}
	case "dd":
		meta := f.volumes["keepone-one-meta"]
		if meta.hasLink() {
			meta.cached = ""
		} else if strings.Contains(strings.Join(argv, " "), "nocreat") {
			return nil, failed("dd", "No such file or directory")
		}
	case "blockdev":
		return fmt.Appendln(nil, f.sectors), nil
	case "dmsetup":
		return f.dmsetup(argv[1:], name, flag("--table"))
	default:
		return nil, failed(argv[0], "not there")
	}
	return nil, nil
}

// report returns the requested fields as LVM 2.03 prints them.
func (f *fake) report(fields []string, binary bool) ([]byte, error) {
	value := func(word, number string) string {
		if binary {
			return number
		}
		return word
	}
	var list []map[string]string
	for name, v := range f.volumes {
		all := map[string]string{
			"lv_name": name, "lv_size": strconv.Itoa(v.mib << 20), "lv_tags": strings.Join(v.tags, ","),
			"lv_active_locally": value("active locally", "1"), "lv_device_open": value("", "0"),
			"vg_extent_size": strconv.Itoa(4 << 20),
		}
		if v.inactive {
			all["lv_active_locally"] = value("", "0")
			all["lv_device_open"] = value("unknown", "-1")
		}
		if v.openedByUdev || f.isBelowDevice(name) {
			all["lv_device_open"] = value("open", "1")
		}
		v.openedByUdev = false
		row := map[string]string{}
		for _, field := range fields {
			text, ok := all[field]
			if !ok {
				return nil, failed("lvs", "Unrecognised field: "+field)
			}
			row[field] = text
		}
		list = append(list, row)
	}
	return json.Marshal(map[string]any{"report": []any{map[string]any{"lv": list}}})
}

func (f *fake) isBelowDevice(volume string) bool {
	for _, table := range f.devices {
		if strings.Contains(table, volume) {
			return true
		}
	}
	return false
}

func (f *fake) dmsetup(argv []string, name, table string) ([]byte, error) {
	switch argv[0] {
	case "create":
		for _, word := range strings.Fields(table) {
			if volume, ours := strings.CutPrefix(word, "/dev/ssd/"); ours && !f.volumes[volume].hasLink() {
				return nil, failed("dmsetup", "Invalid argument")
			}
		}
		f.devices[argv[1]] = table
		return nil, nil
	case "info":
		if argv[len(argv)-2] == "suspended" {
			return []byte(map[bool]string{true: "Suspended", false: "Active"}[f.waiting[name]] + "\n"), nil
		}
		return []byte("dm-3\n"), nil
	case "load":
		f.loaded[argv[1]] = table
		return nil, nil
	case "message":
		f.failed[argv[1]] = true
		return nil, nil
	}
	if f.devices[name] == "" {
		return nil, failed("dmsetup", "device-mapper: remove ioctl on "+name+"  failed: No such device or address")
	}
	switch argv[0] {
	case "remove":
		for _, table := range f.devices {
			if strings.Contains(table+" ", "/"+name+" ") {
				return nil, failed("dmsetup", "Device or resource busy")
			}
		}
		delete(f.devices, name)
		return nil, nil
	case "table":
		return []byte(f.devices[name]), nil
	case "suspend":
		f.waiting[name] = true
		return nil, nil
	case "clear":
		delete(f.loaded, name)
		return nil, nil
	case "resume":
		if f.loaded[name] != "" { // the paths of a new table have not failed
			f.devices[name] = f.loaded[name]
			delete(f.loaded, name)
			delete(f.failed, name)
		}
		delete(f.waiting, name)
		return nil, nil
	}
	way := "A"
	if f.broken || f.failed[name] {
		way = "F"
	}
	if strings.HasSuffix(name, "-cache") {
		return fmt.Appendf(nil, "0 2097152 cache 8 13/2048 128 1/1024 %d 1 0 0 0 1 0 2 metadata2 writethrough 2 migration_threshold 2048 smq 0 rw - \n", f.hits), nil
	}
	image := "A"
	if f.failed[name] {
		image = "F"
	}
	return []byte("0 2097152 multipath 2 0 0 0 2 1 " + way + " 0 1 0 253:2 " + way + " 0 E 0 1 0 250:0 " + image + " 0 \n"), nil
}
