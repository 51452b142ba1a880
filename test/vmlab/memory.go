package vmlab

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// enough is the free memory for three guests of the smallest size, qemu's own memory, and Ceph.
const enough = 4 << 30

// The smallest guest has room for systemd, keeponed, the container and Ceph's client. Pacemaker and corosync need more.
const (
	minVMMB = 640
	maxVMMB = 1024
)

// The emulator caches the code that it has translated, and discards the whole cache when it is full. The guest then stalls
// for seconds, and may lose its lease. A node that starts the service runs about 450 MB of translated code.
const (
	minCodeCacheMB = 192
	maxCodeCacheMB = 1024
)

// mostVMs is the number of machines in the largest case.
const mostVMs = 4

// freeMemory returns the free bytes of the machine, or the limit of the container around this process if that is lower.
func freeMemory(meminfo string, limits ...string) (int, error) {
	text, err := os.ReadFile(meminfo)
	if err != nil {
		return 0, fmt.Errorf("read free memory: %w", err)
	}
	free := math.MaxInt
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "MemAvailable:" {
			kb, _ := strconv.Atoi(f[1])
			free = kb << 10
		}
	}
	for _, path := range limits {
		text, _ := os.ReadFile(path) // "max" or missing: no limit
		if limit, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			free = min(free, limit)
		}
	}
	return free, nil
}

// memorySizes are those of one machine.
type memorySizes struct {
	VMMB        int
	CodeCacheMB int
}

// sizesFor returns the sizes that the free bytes allow, or an error if they are too few for the guests.
func sizesFor(free int) (memorySizes, error) {
	if free < enough {
		return memorySizes{}, fmt.Errorf("%w: three virtual machines need %d MB of free memory, %d are there", lab.ErrUnsupported, enough>>20, free>>20)
	}
	spareMB := ((free - enough) >> 20) / mostVMs
	return memorySizes{
		VMMB:        min(minVMMB+spareMB/2, maxVMMB),
		CodeCacheMB: min(minCodeCacheMB+spareMB/2, maxCodeCacheMB),
	}, nil
}
