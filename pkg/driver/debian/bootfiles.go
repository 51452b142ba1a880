package debian

// This file contains the systemd drop-ins that start oned and its database first when a container boots. A new container gets
// them, and package faststart offers them for existing ones.

import _ "embed"

var (
	//go:embed oned.conf
	onedDropIn string
	//go:embed mariadb.conf
	mariaDBDropIn string
	//go:embed mariadb-socket.conf
	socketDropIn string
)

// BootFile is a file in the container, owned by root and with mode 644.
type BootFile struct {
	Path string
	Text []byte
}

// BootFiles returns the drop-ins of oned, of MariaDB and of its socket, in this order.
func BootFiles() []BootFile {
	return []BootFile{
		{Path: "/etc/systemd/system/opennebula.service.d/keepone-boot.conf", Text: []byte(onedDropIn)},
		{Path: "/etc/systemd/system/mariadb.service.d/keepone-boot.conf", Text: []byte(mariaDBDropIn)},
		{Path: "/etc/systemd/system/mariadb.socket.d/keepone-boot.conf", Text: []byte(socketDropIn)},
	}
}
