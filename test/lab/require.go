package lab

import (
	"os/exec"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/internal/machine"
)

// program is a program of this machine, with its Debian package.
type program struct{ name, pkg string }

// tools lists the programs that every lab runs.
var tools = []program{
	{"ceph", "ceph-common"},
	{"rbd", "ceph-common"},
	{"ceph-mon", "ceph-mon"},
	{"ceph-osd", "ceph-osd"},
	{"monmaptool", "ceph-base"},
	{"ipmi_sim", "openipmi"},
	{"lxc-start", "lxc"},
	{"nft", "nftables"},
	{"nsenter", "util-linux"},
	{"ip", "iproute2"},
	{"mkfs.ext4", "e2fsprogs"},
	{"busybox", "busybox-static"},
}

// pacemakerTools lists what a lab with Pacemaker adds.
var pacemakerTools = []program{
	{"corosync", "corosync"},
	{"pacemakerd", "pacemaker"},
	{"crm_mon", "pacemaker-cli-utils"},
}

// ErrUnsupported is in the error if this machine can't run a lab.
var ErrUnsupported = machine.ErrUnsupported

// Require returns an error with what this machine lacks for a lab, and how to get it.
func Require() error {
	if err := machine.Check(); err != nil {
		return err
	}
	return machine.Unsupported(missingTools(tools))
}

func missingTools(tools []program) []string {
	var lacks, pkgs []string
	for _, t := range tools {
		if _, err := exec.LookPath(t.name); err == nil {
			continue
		}
		lacks = append(lacks, "the program "+t.name+" is missing")
		if !slices.Contains(pkgs, t.pkg) {
			pkgs = append(pkgs, t.pkg)
		}
	}
	if len(pkgs) > 0 {
		lacks = append(lacks, "get them with: apt-get install --no-install-recommends "+strings.Join(pkgs, " "))
	}
	return lacks
}
