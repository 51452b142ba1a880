package trial

import (
	"cmp"
	"fmt"
	"net"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file replaces each disk by an empty one, which the host reaches in the same way. A trial must not open a VM's own disk even
// to read it, because that takes a lock on a file, and adds a watcher to an RBD image.

// localScratch stands for a disk that OpenNebula creates again, or that can only be checked.
const localScratch = libvirt.TrialDirectory + "/disk"

// scratchDisk returns the stand-in for a disk, or nil. nameDisks completes it.
func (b *builder) scratchDisk(e *etree.Element) *etree.Element {
	source := e.SelectElement("source")
	file := sourceFile(e)
	if source == nil || (typeOf(e) != "network" && file == "") { // the drive is empty
		return nil
	}
	for _, secret := range e.FindElements(".//encryption/secret[@uuid]") { // an empty disk can't be decrypted
		uuid := secret.SelectAttrValue("uuid", "")
		b.check("", "secret "+uuid, libvirt.Check{Command: virsh("secret-dumpxml", uuid), Failure: "it lacks the secret of an encrypted disk"})
	}
	for _, backing := range e.FindElements(".//backingStore[@type='file']") {
		b.needReadable(sourceFile(backing))
	}

	disk := etree.NewElement(e.Tag)
	driver := disk.CreateElement("driver")
	driver.CreateAttr("type", "raw")
	disk.CreateElement("target").CreateAttr("bus", attribute(e, "target", "bus"))
	if e.SelectAttrValue("device", "") == "cdrom" {
		disk.CreateAttr("device", "cdrom")
	}
	scratch := localScratch
	switch {
	case source.SelectAttrValue("protocol", "") == "rbd":
		b.addScratchImage(disk, e)
		copyAttributes(driver, e, "cache", "io")
		return disk
	case typeOf(e) == "network", file == "":
		b.leaveOut(e.Tag, cmp.Or(source.SelectAttrValue("name", ""), typeOf(e)))
		return nil
	case has(e, "readonly"):
		b.needReadable(file)
	default:
		scratch = b.needWritable(e.Tag, file)
	}
	if scratch != localScratch {
		copyAttributes(driver, e, "cache", "io")
	}
	disk.CreateAttr("type", "file")
	disk.CreateElement("source").CreateAttr("file", scratch)
	return disk
}

func sourceFile(disk *etree.Element) string {
	return cmp.Or(attribute(disk, "source", "file"), attribute(disk, "source", "dev"))
}

func copyAttributes(driver, disk *etree.Element, names ...string) {
	for _, name := range names {
		if value := attribute(disk, "driver", name); value != "" {
			driver.CreateAttr(name, value)
		}
	}
}

// nameDisks gives each disk its name in the guest, and a file of its own, because qemu locks files.
func (b *builder) nameDisks(disks []*etree.Element) {
	prefixes := map[string]string{"virtio": "vd", "ide": "hd", "fdc": "fd"}
	used := map[string]int{}
	for i, disk := range disks {
		target := disk.SelectElement("target")
		prefix := cmp.Or(prefixes[target.SelectAttrValue("bus", "")], "sd")
		target.CreateAttr("dev", fmt.Sprintf("%s%c", prefix, 'a'+used[prefix]))
		used[prefix]++
		if file := disk.SelectElement("source").SelectAttr("file"); file != nil {
			file.Value += fmt.Sprint(".", i)
			b.trial.Files = append(b.trial.Files, file.Value)
		}
	}
}

// addScratchImage gives disk an image in the pool of the original, with the same monitors and secret.
func (b *builder) addScratchImage(disk, original *etree.Element) {
	source := original.SelectElement("source").Copy()
	name := path.Dir(source.SelectAttrValue("name", "")) + "/" + libvirt.TrialScratch
	source.CreateAttr("name", name)
	source.RemoveAttr("index")
	remove(source, "encryption", "snapshot")
	disk.CreateAttr("type", "network")
	disk.AddChild(source)
	if auth := original.SelectElement("auth"); auth != nil {
		disk.AddChild(auth.Copy())
	}

	login := oned.CephLogin{User: attribute(original, ".//auth", "username"), Conf: attribute(source, "config", "file")}
	for _, access := range b.Details.Needs.CephAccess {
		if access.Login.User == login.User && login.Conf == "" {
			login = access.Login
			break
		}
	}
	image := libvirt.ScratchImage{Name: name, Options: login.Options()}
	var monitors []string
	for _, host := range source.SelectElements("host") {
		address := net.JoinHostPort(strings.Trim(host.SelectAttrValue("name", ""), "[]"), host.SelectAttrValue("port", ""))
		monitors = append(monitors, strings.TrimSuffix(address, ":"))
	}
	if len(monitors) > 0 {
		image.Options = append(image.Options, "-m", strings.Join(monitors, ","))
	}
	isSame := func(other libvirt.ScratchImage) bool {
		return other.Name == name && slices.Equal(other.Options, image.Options)
	}
	if !slices.ContainsFunc(b.trial.Images, isSame) {
		b.trial.Images = append(b.trial.Images, image)
	}
}

// inDatastore matches the path of a VM's file or of an image, and captures the directory of its datastore.
var inDatastore = regexp.MustCompile(`^(/.*?/\d+)/(\d+/(disk\.\d+\.snap/)?[^/]+|[0-9a-f]{32}(\.snap/\d+)?)$`)

// datastoreOf returns the directory of the datastore that contains a file of the VM, or "".
func (b *builder) datastoreOf(file string) string {
	if match := inDatastore.FindStringSubmatch(path.Clean(file)); match != nil {
		return match[1]
	}
	if b.Details.IsImage(file) {
		return path.Dir(file)
	}
	return ""
}

// needReadable adds a check for a file that the VM only reads. One file stands for all others of its datastore.
func (b *builder) needReadable(file string) {
	if oned.IsInDirectoryOf(b.ID, file) { // OpenNebula creates the context and the links to images again
		return
	}
	part, subject := "disk", file
	if datastore := b.datastoreOf(file); datastore != "" {
		part, subject = "", datastore
	}
	b.check(part, "read "+subject, libvirt.Check{Command: []string{"test", "-r", file}, Failure: "oneadmin can't read " + file + " there"})
}

// logicalVolume matches the path of a logical volume, and captures its group.
var logicalVolume = regexp.MustCompile(`^/dev/(vg-[^/]+)/[^/]+$`)

// needWritable adds a check that a host has the very file that the VM writes. It returns the path for a scratch file.
func (b *builder) needWritable(part, file string) string {
	mount, datastore := b.Mounts[file], b.datastoreOf(file)
	group := logicalVolume.FindStringSubmatch(mount.Identity)
	switch {
	case mount.Type == libvirt.BlockDevice && group != nil: // OpenNebula activates the volume at the start
		b.check(part, "group "+group[1], libvirt.Check{Command: []string{"sudo", "-n", "vgs", group[1]}, Failure: "it lacks a volume group"})
		return localScratch
	case !mount.IsShared() && datastore != "" && mount.Type != libvirt.BlockDevice:
		b.leaveOut("file", file+" on "+cmp.Or(mount.Type, "an unknown file system"))
		return localScratch
	case !mount.IsShared():
		b.leaveOut(part, file)
		return localScratch
	}
	b.check("", "write "+cmp.Or(datastore, file), libvirt.Check{
		Command: []string{"stat", "-L", "-c", "%i", file}, Output: mount.Identity,
		Failure: "it has not mounted the same file system for " + cmp.Or(datastore, file),
	})
	if datastore == "" {
		return localScratch
	}
	return datastore + "/." + libvirt.TrialScratch
}
