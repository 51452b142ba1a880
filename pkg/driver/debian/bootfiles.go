// Package bootfiles contains the systemd drop-ins that start oned and its database first when a
// container boots. The debian driver writes them into a new container, and package faststart offers them
// for existing ones.
package debian

import _ "embed"

var (
	//go:embed oned.conf
	onedDropIn string
	//go:embed mariadb.conf
	mariaDBDropIn string
)

// File is a file in the container, owned by root and with mode 644.
type File struct {
	Path string
	Text []byte
}

// All returns the drop-ins of oned and of MariaDB, in this order.
func All() []File {
	return []File{
		{Path: "/etc/systemd/system/opennebula.service.d/keepone-boot.conf", Text: []byte(onedDropIn)},
		{Path: "/etc/systemd/system/mariadb.service.d/keepone-boot.conf", Text: []byte(mariaDBDropIn)},
	}
}
