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
			err = parseDump(lines, all)
		}
		if err != nil {
			return nil, fmt.Errorf("read the domains of libvirt: %w", err)
		}
	}
	return all, nil
}

// unpack returns what a script has printed after dumpMark.
func unpack(lines []string) (string, error) {
	packed := strings.Join(marked(lines, dumpMark), "")
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(packed)))
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(unpacked, maxDump))
	return string(text), err
}

func parseDump(lines []string, into map[int]string) error {
	text, err := unpack(lines)
	if err != nil {
		return err
	}
	decoder := xml.NewDecoder(strings.NewReader(text))
	for {
		var domain struct {
			Name string `xml:"name"`
		}
		start := decoder.InputOffset()
		err := decoder.Decode(&domain)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if vm, isOfOpenNebula := idOf(domain.Name); isOfOpenNebula {
			into[vm] = text[start:decoder.InputOffset()]
		}
	}
}

// deploymentsScript prints the newest deployment file in each directory, followed by a NUL.
const deploymentsScript = `printf '%s'; for dir in %s; do
file=$(ls -v "$dir"/deployment.* 2>/dev/null | tail -n 1); [ -z "$file" ] || cat "$file"; printf '\0'
done | gzip | base64 -w0; echo`

// Deployments returns the XML from which OpenNebula has last created a VM's domain, for each directory of a VM that has one.
// Unlike that of Dump, it does not contain what libvirt has chosen on this host, such as the version of the machine type.
func (h Host) Deployments(ctx context.Context, directories []string) (map[string]string, error) {
	all := map[string]string{}
	for some := range slices.Chunk(directories, describedAtOnce) {
		lines, err := h.script(ctx, fmt.Sprintf(deploymentsScript, dumpMark, shell.Join(some...)))
		text := ""
		if err == nil {
			text, err = unpack(lines)
		}
		if err != nil {
			return nil, fmt.Errorf("read the deployment files: %w", err)
		}
		files := strings.Split(text, "\x00")
		if len(files) != len(some)+1 {
			return nil, fmt.Errorf("read the deployment files: got %d for %d VMs", len(files)-1, len(some))
		}
		for i, directory := range some {
			all[directory] = files[i]
		}
	}
	return all, nil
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
