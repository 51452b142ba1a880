package main

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file gives a real guest the files that OpenNebula keeps in its directory on the host, also on a Ceph datastore.

const (
	ovmfCode      = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	ovmfVariables = "/usr/share/OVMF/OVMF_VARS_4M.fd"
	// firstVMAddress is the last byte of the address of guest 0.
	firstVMAddress = 150
	vmBridge       = "svc0"
)

func vmDirectory(id string) string {
	return filepath.Join("/var/lib/one/datastores", strconv.Itoa(sharedDatastore), id)
}

func deploymentFile(id string) string { return filepath.Join(vmDirectory(id), "deployment.0") }

// osXML returns the elements OS and TPM of the guest's template.
func (g *storedVM) osXML() string {
	text := ""
	switch g.Template.get("LAB_UEFI") {
	case "":
	case "auto":
		text += "<FIRMWARE>UEFI</FIRMWARE>"
	default:
		text += "<FIRMWARE>" + ovmfCode + "</FIRMWARE>"
	}
	if g.Template.get("LAB_KERNEL") != "" {
		text += "<KERNEL_DS>$FILE[IMAGE=vmlinuz]</KERNEL_DS><INITRD_DS>$FILE[IMAGE=initrd]</INITRD_DS>"
	}
	if text != "" {
		text = "<OS>" + text + "</OS>"
	}
	if g.Template.get("LAB_TPM") != "" {
		text += "<TPM><MODEL>tpm-crb</MODEL></TPM>"
	}
	return text
}

// bootOptions returns the options of the order that starts the guest.
func (g *storedVM) bootOptions() []string {
	var options []string
	for _, name := range []string{"LAB_UEFI", "LAB_KERNEL", "LAB_BRIDGE", "LAB_NFS", "LAB_DISKS", "LAB_TPM", "LAB_DOMAIN"} {
		if value := g.Template.get(name); value != "" {
			options = append(options, name+"="+value)
		}
	}
	return options
}

// bootSetup contains the parts of a deployment that differ between guests.
type bootSetup struct {
	memory                      int
	features, firmware, devices string
	kernel, initrd, bridge      string
	systemDisk                  string
	osAttributes                string
	replacement                 string // for the elements of the domain
	address                     int
}

// prepareBoot creates the UEFI variables unless they exist, as OpenNebula's script does.
func prepareBoot(id string, options []string) (bootSetup, error) {
	number, err := strconv.Atoi(id)
	b := bootSetup{memory: 96, kernel: vmKernel, initrd: vmInitrd, address: firstVMAddress + number}
	b.bridge = vmBridge
	b.systemDisk = fmt.Sprintf(cephDisk, id)
	if _, missing := net.InterfaceByName(b.bridge); missing != nil { // the node is a virtual machine
		b.bridge = "br0"
	}
	dir := vmDirectory(id)
	for _, option := range options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "LAB_UEFI":
			variables := filepath.Join(dir, "guest_VARS.fd")
			b.memory, b.features = 256, "<features><acpi/></features>"
			if value == "auto" {
				b.osAttributes = " firmware='efi'"
				b.firmware = "<firmware><feature enabled='no' name='secure-boot'/></firmware>"
				continue
			}
			b.firmware = fmt.Sprintf("<loader readonly='yes' type='pflash'>%s</loader><nvram>%s</nvram>", ovmfCode, variables)
			if _, missing := os.Stat(variables); errors.Is(missing, fs.ErrNotExist) {
				err = errors.Join(err, copyFile(ovmfVariables, variables))
			}
		case "LAB_TPM":
			b.devices += "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"
			err = errors.Join(err, restoreTPM(id))
		case "LAB_DOMAIN":
			text, undecoded := base64.RawURLEncoding.DecodeString(value)
			b.replacement = strings.ReplaceAll(string(text), "@ID@", id)
			err = errors.Join(err, undecoded)
		case "LAB_KERNEL":
			b.kernel, b.initrd = filepath.Join(dir, "kernel"), filepath.Join(dir, "initrd")
		case "LAB_BRIDGE":
			b.devices += fmt.Sprintf("<interface type='bridge'><source bridge='%s'/><model type='virtio'/><rom enabled='no'/></interface>", value)
		case "LAB_NFS":
			shared := filepath.Join(vmFolder, strconv.Itoa(sharedDatastore), id)
			disk := filepath.Join(shared, "disk.1")
			if slices.Contains(options, "LAB_DISKS=0") {
				disk = filepath.Join(shared, "disk.0")
				b.systemDisk = fmt.Sprintf(fileDisk, "writeback", disk, "vda") // a tmpfs may lack O_DIRECT
			} else {
				b.devices += fmt.Sprintf(fileDisk, "none", disk, "vdc")
			}
			if _, missing := os.Stat(disk); errors.Is(missing, fs.ErrNotExist) {
				err = errors.Join(err, os.MkdirAll(filepath.Dir(disk), 0o755), os.WriteFile(disk, make([]byte, 1<<20), 0o644))
			}
		}
	}
	return b, err
}

// tpmScript has the path and the arguments of OpenNebula's script for saving a TPM.
const (
	tpmScriptPath = "/var/tmp/one/vtpm_setup"
	tpmScript     = "#!/bin/sh\ninstall -D -m 600 -t \"$3/tpm\" \"/var/lib/libvirt/swtpm/$2/tpm2/" + tpmFile + "\"\n"
	tpmFile       = "tpm2-00.permall"
)

func uuidOf(id string) string { return fmt.Sprintf("6f0b6e5c-2222-4222-8333-%012s", id) }

// restoreTPM replaces libvirt's state of a TPM by the one in the guest's directory, if there is one.
func restoreTPM(id string) error {
	err := copyFile(filepath.Join(vmDirectory(id), "tpm", tpmFile), filepath.Join("/var/lib/libvirt/swtpm", uuidOf(id), "tpm2", tpmFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func copyKernel(id string) error {
	dir := vmDirectory(id)
	return errors.Join(copyFile(vmKernel, filepath.Join(dir, "kernel")), copyFile(vmInitrd, filepath.Join(dir, "initrd")))
}

func copyFile(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, content, 0o644))
}
