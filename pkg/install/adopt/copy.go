package adopt

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/driver/rsync"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// Progress is the progress of one pass of the copy. Files that are already in the volume count as missing, so a
// pass may finish earlier.
type Progress struct {
	Bytes   uint64 // copied so far
	Percent int
	Rate    string        // such as 12.34MB/s
	Left    time.Duration // at most; 0: not known yet
}

// progressLine is a line of rsync's --info=progress2: bytes, percent and rate. The time that
// follows is the remaining one or, after the end of a file, the elapsed one.
var progressLine = regexp.MustCompile(`^\s*([\d,]+)\s+(\d+)%\s+(\S+/s)\s+\d+:\d\d:\d\d`)

func parseProgress(line string) (Progress, bool) {
	match := progressLine.FindStringSubmatch(line)
	if match == nil {
		return Progress{}, false
	}
	bytes, _ := strconv.ParseUint(strings.ReplaceAll(match[1], ",", ""), 10, 64)
	percent, _ := strconv.Atoi(match[2])
	return Progress{Bytes: bytes, Percent: percent, Rate: match[3]}, true
}

// rsync's exit codes that need a message of their own (rsync(1)).
const (
	rsyncIO       = 11 // error in file I/O, such as a full file system
	rsyncPartial  = 23 // some files were not copied
	rsyncVanished = 24 // files vanished during the pass, which is normal while the front-end runs
)

// ErrFull is returned if the volume has no more space.
var ErrFull = errors.New("the volume is full")

// copier copies the old machine's files into the mounted volume.
type copier struct {
	machine Machine
	rules   string // file with rsync's filter rules
	limit   uint64 // bytes per second; 0: none
	inPlace bool   // both programs update sparse files in place correctly
	report  func(Progress)
}

var versionNumber = regexp.MustCompile(`version v?(\d+)\.(\d+)\.(\d+)`)

// isSince reports whether the first line of `rsync --version` names this version or a later one.
func isSince(line string, version ...int) bool {
	match := versionNumber.FindStringSubmatch(line)
	if match == nil {
		return false
	}
	var have []int
	for _, text := range match[1:] {
		n, _ := strconv.Atoi(text)
		have = append(have, n)
	}
	return slices.Compare(have, version) >= 0
}

// canUpdateInPlace reports whether files can be copied with --sparse and --inplace. The sender
// accepts both from 3.1.3. A receiver before 3.3.0 keeps the old end of a file whose end became
// zeros, and reports success. Debian 12 has such a version, and a later one among its security
// updates.
func canUpdateInPlace(sender, receiver string) bool {
	return isSince(sender, 3, 1, 3) && isSince(receiver, 3, 3, 0)
}

// ownRsync returns the first line of `rsync --version` on this node.
func ownRsync(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "rsync", "--version").Output()
	if err != nil {
		return "", fmt.Errorf("read version of rsync: %w", err)
	}
	return phrase.FirstLine(string(out)), nil
}

// args returns rsync's arguments for one pass into dir.
func (c copier) args(dir string) []string {
	shell := []string{"ssh"}
	for _, option := range c.machine.client().Args() {
		shell = append(shell, "'"+strings.ReplaceAll(option, "'", "''")+"'") // rsync's own quoting
	}
	args := append(rsync.ExactCopy(),
		"--no-inc-recursive", "--info=progress2", "--timeout=300", "--filter=merge "+c.rules, "--rsh="+strings.Join(shell, " "))
	if c.machine.needsSudo() {
		args = append(args, "--rsync-path="+ssh.AsRoot("rsync"))
	}
	if c.inPlace { // only the changed parts of a database are written
		args = append(args, "--inplace")
	}
	if c.limit > 0 {
		args = append(args, fmt.Sprintf("--bwlimit=%d", max(1, c.limit>>10)))
	}
	return append(args, "--", c.machine.rsyncHost()+":/", dir+"/")
}

// pass copies what differs. With strict, a file that was not copied is an error.
func (c copier) pass(ctx context.Context, dir string, strict bool) error {
	cmd := exec.CommandContext(ctx, "rsync", c.args(dir)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.WaitDelay = exitTimeout
	killWithParent(cmd)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.StdoutPipe()
	if err != nil {
		return fmt.Errorf("start rsync: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start rsync: %w", err)
	}
	c.follow(out)
	return passError(ctx, cmd.Wait(), messages.String(), strict)
}

// follow reports rsync's progress until rsync closes its output.
func (c copier) follow(out io.Reader) {
	lines := bufio.NewScanner(out)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) { // rsync overwrites its line
		if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
			return i + 1, data[:i], nil
		}
		if atEOF && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	})
	began := time.Now()
	for lines.Scan() {
		if p, ok := parseProgress(lines.Text()); ok {
			if p.Percent > 0 {
				p.Left = time.Since(began) * time.Duration(100-p.Percent) / time.Duration(p.Percent)
			}
			c.report(p)
		}
	}
	_, _ = io.Copy(io.Discard, out) // after a line that is too long
}

// passError returns why a pass failed, or nil if it copied everything that was required.
func passError(ctx context.Context, err error, messages string, strict bool) error {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("copy: %w", context.Cause(ctx))
	case strings.Contains(messages, "No space left on device"):
		return fmt.Errorf("copy: %w", ErrFull)
	case !errors.As(err, &exit):
		return fmt.Errorf("copy: %w", err)
	}
	switch code := exit.ExitCode(); {
	case code == rsyncVanished, code == rsyncPartial && !strict:
		return nil
	case code == rsyncPartial, code == rsyncIO:
		return fmt.Errorf("copy: rsync could not copy all files: %s", phrase.FirstLine(messages))
	case code == ssh.ExitLost, code == 12, code == 30, code == 35: // protocol stream, timeouts
		return fmt.Errorf("copy: %w: %s", ErrUnreachable, phrase.FirstLine(messages))
	}
	return fmt.Errorf("copy: rsync: %w: %s", err, phrase.FirstLine(messages))
}

// forceComparison makes the next pass compare the contents of files that rsync would consider equal by size and time.
// changed is the old machine's time when the last pass began, because a file may have changed again right after it
// was read. written is this node's time of the last sync, because after a power cut a file may lack data although
// its time is correct.
func forceComparison(root string, changed, written time.Time) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		var stat unix.Stat_t
		if err := unix.Lstat(path, &stat); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		if time.Unix(stat.Mtim.Unix()).Before(changed) && time.Unix(stat.Ctim.Unix()).Before(written) {
			return nil
		}
		return os.Chtimes(path, time.Time{}, time.Unix(1, 0))
	})
}

// holdMount opens the mounted volume. While it is open the volume can't be unmounted, so that a
// sync reaches the volume and not the directory below it.
func holdMount(dir string) (*os.File, error) {
	file, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open volume: %w", err)
	}
	var inside, outside unix.Stat_t
	if err := errors.Join(unix.Fstat(int(file.Fd()), &inside), unix.Stat(filepath.Dir(dir), &outside)); err != nil {
		return nil, errors.Join(fmt.Errorf("open volume: %w", err), file.Close())
	}
	if inside.Dev == outside.Dev {
		return nil, errors.Join(fmt.Errorf("open volume: it is no longer mounted at %s", dir), file.Close())
	}
	return file, nil
}

// syncAll returns when all data of the mounted volume is on disk.
func syncAll(volume *os.File) error {
	if err := unix.Syncfs(int(volume.Fd())); err != nil {
		return fmt.Errorf("flush the volume: %w", err)
	}
	return nil
}
