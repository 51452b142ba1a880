package oned

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// This file reads the XML of a running domain, because that also shows what the driver's defaults, a RAW section or virsh have added.

// Vouches reports whether KEEPONE_PORTABLE states that a part works on the other hosts too.
func (n Needs) Vouches(name string) bool {
	return slices.Contains(n.Portable, strings.ToLower(name)) || slices.Contains(n.Portable, "yes")
}

// Domain is what the XML of a running VM shows beyond its template.
type Domain struct {
	// WritesOutside names a part through which the VM may write to something else than the RBD images of its template, or is
	// empty. It does not cover Variables in the VM's directory, which may have a copy on each host.
	WritesOutside string
	// Files are the files and devices of its writable disks.
	Files     []string
	Variables string // the file of its UEFI variables, or empty
	Directory string // of the VM on its host, or empty if the domain does not name it
}

// domainReader collects the Domain of one VM.
type domainReader struct {
	vm    int
	needs Needs
}

// ReadDomain compares the output of `virsh dumpxml` for a VM with its template.
func (d Details) ReadDomain(vm int, text string) (Domain, error) {
	var root domainElement
	if err := xmlrpc.Unmarshal(text, &root); err != nil {
		return Domain{}, fmt.Errorf("read the domain of VM %d: %w", vm, err)
	}
	domain := Domain{
		Variables: strings.TrimSpace(root.child("os").child("nvram").Text),
		Directory: strings.TrimSpace(root.child("metadata").child("vm").child("system_datastore").Text),
	}
	r := domainReader{vm: vm, needs: d.Needs}
	for _, e := range root.Children {
		domain.WritesOutside = cmp.Or(domain.WritesOutside, r.writingPart(e))
	}
	for _, device := range root.child("devices").Children {
		path := cmp.Or(device.child("source").attribute("file"), device.child("source").attribute("dev"))
		if device.XMLName.Local == "disk" && path != "" && !device.has("readonly") {
			domain.Files = append(domain.Files, path)
		}
	}
	return domain, nil
}

// IsImage reports whether a file belongs to an image of the VM's template.
func (d Details) IsImage(path string) bool {
	return slices.ContainsFunc(d.knownDisks(), func(image string) bool { return isFileOf(image, path) })
}

// vmDirectory matches a path below DATASTORE/VM.
var vmDirectory = regexp.MustCompile(`/\d+/+(\d+)/+(disk\.\d+\.snap/)?[^/]+$`)

// IsInDirectoryOf reports whether a file is in the directory of a VM.
func IsInDirectoryOf(vm int, path string) bool {
	match := vmDirectory.FindStringSubmatch(path)
	return match != nil && match[1] == strconv.Itoa(vm)
}

// child returns the first child of that name, or an empty element.
func (e domainElement) child(name string) domainElement {
	for _, c := range e.Children {
		if c.XMLName.Local == name {
			return c
		}
	}
	return domainElement{}
}

func (e domainElement) attribute(name string) string {
	for _, a := range e.Other {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}
