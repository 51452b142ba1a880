package debian

// This file contains the files with which oned and its database start sooner when a container boots. A new container gets them,
// and package faststart offers them for existing ones.

import _ "embed"

var (
	//go:embed oned.conf
	onedDropIn string
	//go:embed mariadb.conf
	mariaDBDropIn string
	//go:embed mariadb-socket.conf
	socketDropIn string
	//go:embed mariadb.cnf
	mariaDBOptions string
	//go:embed logind.conf
	logindDropIn string
)

// BootFile is a file in the container, owned by root and with mode 644.
type BootFile struct {
	Path string
	Text []byte
}

// BootFiles returns the drop-ins of oned and of MariaDB, and then the other files.
func BootFiles() []BootFile {
	return []BootFile{
		{Path: "/etc/systemd/system/opennebula.service.d/keepone-boot.conf", Text: []byte(onedDropIn)},
		{Path: "/etc/systemd/system/mariadb.service.d/keepone-boot.conf", Text: []byte(mariaDBDropIn)},
		{Path: "/etc/systemd/system/mariadb.socket.d/keepone-boot.conf", Text: []byte(socketDropIn)},
		{Path: "/etc/systemd/system/systemd-logind.service.d/keepone-boot.conf", Text: []byte(logindDropIn)},
		{Path: "/etc/mysql/conf.d/00-keepone-boot.cnf", Text: []byte(mariaDBOptions)},
	}
}
