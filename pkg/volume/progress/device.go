package progress

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Traffic is what has happened on a block device since Follow was called, in bytes.
type Traffic struct {
	Read, Written uint64 // by completed requests
	// Used is the space that its file system uses, with data that is not written yet. It is 0 if the device was given.
	Used uint64
	// ReadRate and WriteRate apply since the last report.
	ReadRate, WriteRate Rate
}

// Follow calls work. Meanwhile it calls report after 2 s, and after each Interval in which the traffic has changed. path is a
// block device, or its mount point.
func Follow(path string, report func(Traffic), work func() error) error {
	return follow(func() (Traffic, error) { return measure(path) }, report, work)
}

func follow(measure func() (Traffic, error), report func(Traffic), work func() error) error {
	first, err := measure()
	if err != nil {
		return fmt.Errorf("read the statistics of the volume's device: %w", err)
	}
	done := make(chan struct{})
	var reporter sync.WaitGroup
	defer reporter.Wait()
	defer close(done)
	reporter.Go(func() {
		tick := time.NewTicker(Interval)
		defer tick.Stop()
		early := time.After(firstReport)
		last, lastAt := first, time.Now()
		for {
			select {
			case <-done:
				return
			case <-early:
			case <-tick.C:
			}
			now, err := measure()
			if err != nil || now == last { // a device that can't be measured counts as stalled
				continue
			}
			took := time.Since(lastAt)
			report(Traffic{
				Read: now.Read - first.Read, Written: now.Written - first.Written, Used: now.Used,
				ReadRate: rateOf(now.Read-last.Read, took), WriteRate: rateOf(now.Written-last.Written, took),
			})
			last, lastAt = now, time.Now()
		}
	})
	return work()
}

// measure makes no request to the device, and so does not hang with it.
func measure(path string) (Traffic, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return Traffic{}, err
	}
	isDevice := st.Mode&unix.S_IFMT == unix.S_IFBLK
	device := st.Dev
	if isDevice {
		device = st.Rdev
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return Traffic{}, err
	}
	traffic, err := parseStat(string(text))
	if err != nil || isDevice {
		return traffic, err
	}
	var fs unix.Statfs_t
	err = unix.Statfs(path, &fs)
	traffic.Used = (fs.Blocks - fs.Bfree) * uint64(fs.Bsize)
	return traffic, err
}

// parseStat reads the file stat of a block device in sysfs.
func parseStat(text string) (Traffic, error) {
	const (
		sectorsRead    = 2
		sectorsWritten = 6
		sectorSize     = 512 // for any device
	)
	fields := strings.Fields(text)
	if len(fields) <= sectorsWritten {
		return Traffic{}, fmt.Errorf("too few fields in %q", text)
	}
	read, err := strconv.ParseUint(fields[sectorsRead], 10, 64)
	if err != nil {
		return Traffic{}, err
	}
	written, err := strconv.ParseUint(fields[sectorsWritten], 10, 64)
	return Traffic{Read: read * sectorSize, Written: written * sectorSize}, err
}
