package debian

// This file contains the files with which oned and its database start sooner when a container boots. A new container gets them,
// and package faststart offers them for existing ones.

import (
	"bytes"
	_ "embed"
	"io/fs"
)

var (
	//go:embed oned.conf
	onedDropIn string
	//go:embed mariadb.conf
	mariaDBDropIn string
	//go:embed mariadb-socket.conf
	socketDropIn string
	//go:embed mariadb.cnf
	mariaDBOptions string
	//go:embed mariadb-generator.sh
	mariaDBGenerator string
	//go:embed logind.conf
	logindDropIn string
)

// BootFile is a file in the container, owned by root.
type BootFile struct {
	Path string
	Text []byte
}

// Mode returns the permissions of the file. Only a script is executable.
func (f BootFile) Mode() fs.FileMode {
	if bytes.HasPrefix(f.Text, []byte("#!")) {
		return 0o755
	}
	return 0o644
}

// BootFiles returns the drop-ins of oned and of MariaDB, and then the other files.
func BootFiles() []BootFile {
	return []BootFile{
		{Path: "/etc/systemd/system/opennebula.service.d/keepone-boot.conf", Text: []byte(onedDropIn)},
		{Path: "/etc/systemd/system/mariadb.service.d/keepone-boot.conf", Text: []byte(mariaDBDropIn)},
		{Path: "/etc/systemd/system/mariadb.socket.d/keepone-boot.conf", Text: []byte(socketDropIn)},
		{Path: "/etc/systemd/system/systemd-logind.service.d/keepone-boot.conf", Text: []byte(logindDropIn)},
		{Path: "/etc/systemd/system-generators/keepone-mariadb", Text: []byte(mariaDBGenerator)},
		{Path: "/etc/mysql/conf.d/00-keepone-boot.cnf", Text: []byte(mariaDBOptions)},
	}
}
