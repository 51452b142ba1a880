package faststart

import (
	"embed"
	"path"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
)

//go:embed files
var texts embed.FS

const units = "/etc/systemd/system/"

// Boot returns the files with which systemd starts oned and its database first.
func Boot() []debian.BootFile { return debian.BootFiles() }

// Drivers returns the files with which OpenNebula's drivers load at the same time and move a VM with less work, oned does not
// sleep, and no hook is lost. They need keepone-host beside the scripts, see the packages driver, sleeps and hooks.
func Drivers() []debian.BootFile {
	return []debian.BootFile{
		file("/usr/local/lib/keepone/start-driver.sh", "start-driver.sh"),
		file(units+"opennebula.service.d/keepone-drivers.conf", "drivers.conf"),
		file("/usr/local/lib/keepone/transfer.sh", "transfer.sh"),
		file(units+"keepone-wake-oned.service", "wake-oned.service"),
		file(units+"opennebula-hem.service.d/keepone-hooks.conf", "hooks.conf"),
	}
}

// All returns Boot and Drivers.
func All() []debian.BootFile { return append(Boot(), Drivers()...) }

func file(at, name string) debian.BootFile {
	text, err := texts.ReadFile(path.Join("files", name))
	if err != nil {
		panic(err) // they are part of the program
	}
	return debian.BootFile{Path: at, Text: text}
}
