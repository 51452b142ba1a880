package libvirt

import (
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// dumpScript compresses the XML, because a front-end's container returns little output.
const dumpScript = `printf '%s'; virsh --readonly --quiet --connect qemu:///system '%s' 2>/dev/null | gzip | base64 -w0; echo`

const (
	dumpMark = "keepone-domains "
	// maxDump limits what the compressed output of a host can expand to.
	maxDump = 16 << 20
)

// Dump returns the XML of each of the VMs that runs on the host.
func (h Host) Dump(ctx context.Context, vms []int) (map[int]string, error) {
	all := map[int]string{}
	for some := range slices.Chunk(vms, describedAtOnce) {
		var commands strings.Builder
		for _, vm := range some {
			fmt.Fprintf(&commands, "dumpxml %s%d;", namePrefix, vm)
		}
		lines, err := h.script(ctx, fmt.Sprintf(dumpScript, dumpMark, &commands))
		if err == nil {
			err = parseDump(strings.Join(marked(lines, dumpMark), ""), all)
		}
		if err != nil {
			return nil, fmt.Errorf("read the domains of libvirt: %w", err)
		}
	}
	return all, nil
}

func parseDump(packed string, into map[int]string) error {
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(packed)))
	if err != nil {
		return err
	}
	decoder := xml.NewDecoder(io.LimitReader(unpacked, maxDump))
	for {
		var domain struct {
			Name  string `xml:"name"`
			Inner string `xml:",innerxml"`
		}
		err := decoder.Decode(&domain)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if vm, isOfOpenNebula := idOf(domain.Name); isOfOpenNebula {
			into[vm] = "<domain>" + domain.Inner + "</domain>"
		}
	}
}

// marked returns the rest of each line that begins with a mark. A login may print other lines.
func marked(lines []string, mark string) []string {
	var found []string
	for _, line := range lines {
		if rest, isMarked := strings.CutPrefix(line, mark); isMarked {
			found = append(found, rest)
		}
	}
	return found
}

// Links are the network interfaces of a host, without those of VMs and containers.
type Links struct {
	All []string
	// Connected lists the Linux bridges that have a port to the outside. OpenNebula creates any other bridge on demand.
	Connected []string
}

const linksScript = `ip -o link show | awk '$2 !~ /^(one-[0-9]|vnet|tap|veth)/ {
sub(/[@:].*/, "", $2); print "keepone-link " $2
for (i = 3; i < NF; i++) if ($i == "master") print "keepone-connected " $(i+1) }'`

// Links returns the network interfaces of the host.
func (h Host) Links(ctx context.Context) (Links, error) {
	lines, err := h.script(ctx, linksScript)
	links := Links{All: marked(lines, "keepone-link "), Connected: marked(lines, "keepone-connected ")}
	if err == nil && len(links.All) == 0 {
		err = errors.New("`ip link` lists no interface")
	}
	return links, err
}

// Mount is the file system that contains a file.
type Mount struct {
	Type    string // BlockDevice if the file is a link to one
	Options []string
}

// BlockDevice is the Type of a Mount for a file that needs none.
const BlockDevice = "block"

const mountsScript = `for f in %s; do
if [ -b "$f" ]; then m=` + BlockDevice + `; else m=$(findmnt -nro FSTYPE,OPTIONS -T "$f" | tail -1); fi
echo "keepone-mount $m"; done`

// Mounts returns the file system of each file. That of a missing file has no Type.
func (h Host) Mounts(ctx context.Context, files []string) (map[string]Mount, error) {
	all := map[string]Mount{}
	for some := range slices.Chunk(files, describedAtOnce) {
		lines, err := h.script(ctx, fmt.Sprintf(mountsScript, shell.Join(some...)))
		if err != nil {
			return nil, fmt.Errorf("read the mounts: %w", err)
		}
		found := marked(lines, "keepone-mount ")
		if len(found) != len(some) {
			return nil, fmt.Errorf("read the mounts: got %d for %d files", len(found), len(some))
		}
		for i, line := range found {
			kind, options, _ := strings.Cut(line, " ")
			all[some[i]] = Mount{Type: kind, Options: strings.Split(options, ",")}
		}
	}
	return all, nil
}

// KernelBoot returns the ID of the boot of the host's kernel.
func (h Host) KernelBoot(ctx context.Context) (string, error) {
	lines, err := h.script(ctx, `echo "keepone-boot $(cat /proc/sys/kernel/random/boot_id)"`)
	if err != nil {
		return "", fmt.Errorf("read the boot ID: %w", err)
	}
	boot := strings.Join(marked(lines, "keepone-boot "), "")
	if boot == "" {
		return "", errors.New("the host does not report its boot ID")
	}
	return boot, nil
}
