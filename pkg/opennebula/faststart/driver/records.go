package driver

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// Records is a directory with one file for each driver that is not ready. A file has two lines: the
// state and the driver's name.
type Records string

// Dir is the directory of the records in a container. systemd removes it when oned exits.
const Dir Records = "/run/keepone-drivers"

// ExitFailed is the exit code of `keepone-host drivers` if it has printed drivers that can't start.
const ExitFailed = 3

type state string

const (
	stateLoading state = "loading"
	stateEnded   state = "ended"
	stateHangs   state = "hangs"
)

func (s state) failed() bool { return s == stateEnded || s == stateHangs }

// Name returns the name of the driver with this command line. Several drivers have the same program.
func Name(argv []string) string {
	return strings.Join(strings.Fields(filepath.Base(argv[0])+" "+strings.Join(argv[1:], " ")), " ")
}

const recordSuffix = ".driver"

func (r Records) path(name string) string {
	return filepath.Join(string(r), fmt.Sprintf("%.8x", sha256.Sum256([]byte(name)))+recordSuffix)
}

// put replaces a record in one step. Every user may read it.
func (r Records) put(name string, is state) error {
	if err := atomicfile.Write(r.path(name), []byte(string(is)+"\n"+name+"\n"), 0o644); err != nil {
		return fmt.Errorf("record state of driver: %w", err)
	}
	return nil
}

func (r Records) remove(name string) error {
	if err := os.Remove(r.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("record state of driver: %w", err)
	}
	return nil
}

// state returns the recorded state of a driver, or "" without a record.
func (r Records) state(name string) state {
	is, _ := read(r.path(name))
	return is
}

func read(path string) (is state, name string) {
	text, _ := os.ReadFile(path) // the driver may just have got ready
	first, name, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return state(first), name
}

// maxName is the length of a driver's name in a message. Some have 200 characters of arguments.
const maxName = 40

// Failed waits until no driver is loading, and returns a sentence for each one that can't start.
func (r Records) Failed(ctx context.Context) ([]string, error) {
	for {
		paths, err := filepath.Glob(filepath.Join(string(r), "*"+recordSuffix))
		if err != nil {
			return nil, fmt.Errorf("list drivers: %w", err)
		}
		var failed []string
		loading := false
		for _, path := range paths {
			is, name := read(path)
			if runes := []rune(name); len(runes) > maxName {
				name = string(runes[:maxName]) + "…"
			}
			switch is {
			case stateLoading:
				loading = true
			case stateEnded:
				failed = append(failed, fmt.Sprintf("%q ends right after its start", name))
			case stateHangs:
				failed = append(failed, fmt.Sprintf("%q hangs in its start", name))
			}
		}
		slices.Sort(failed)
		if !loading {
			return failed, nil
		}
		if err := clock.Pause(ctx, 5*pollInterval); err != nil {
			return failed, fmt.Errorf("wait for drivers that are loading: %w", err)
		}
	}
}

// Broken returns why a change has broken OpenNebula, from Failed before and after it.
// It returns "" if each driver that fails did so before.
func Broken(before, after []string) string {
	broken := slices.DeleteFunc(slices.Clone(after), func(text string) bool { return slices.Contains(before, text) })
	if len(broken) == 0 {
		return ""
	}
	return "a driver of OpenNebula can't start: " + strings.Join(broken, ", ")
}
