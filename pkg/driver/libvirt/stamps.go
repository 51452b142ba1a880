package libvirt

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// stampsScript bypasses the cache of attributes, in which NFS keeps them for up to a minute.
const stampsScript = `stat --dereference --cached=never --format 'keepone-stamp %%F|%%s %%y|%%n' -- %s 2>/dev/null`

// Stamps returns a string for each file that changes when the file is written. It leaves out the files that the host lacks, and
// block devices, whose times say nothing about other hosts.
func (h Host) Stamps(ctx context.Context, files []string) (map[string]string, error) {
	lines, err := h.script(ctx, fmt.Sprintf(stampsScript, shell.Join(files...)))
	if err != nil {
		return nil, fmt.Errorf("read the times of disk files: %w", err)
	}
	all := map[string]string{}
	for _, line := range marked(lines, "keepone-stamp regular file|") {
		stamp, file, _ := strings.Cut(line, "|")
		all[file] = stamp
	}
	return all, nil
}
