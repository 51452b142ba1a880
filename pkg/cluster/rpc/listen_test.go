package rpc

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// A socket is private from its creation, and directories that are created at the same time keep their mode.
func TestListenPrivately(t *testing.T) {
	const workers, rounds = 4, 200
	root := t.TempDir()
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for round := range rounds {
				if err := listenInNewDirectory(filepath.Join(root, fmt.Sprint(worker, "-", round))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func listenInNewDirectory(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	socket := filepath.Join(dir, "socket")
	l, err := listenPrivately(socket)
	if err != nil {
		return err
	}
	defer l.Close()
	for path, want := range map[string]os.FileMode{dir: 0o700, socket: 0o600} {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if got := info.Mode().Perm(); got != want {
			return fmt.Errorf("%s has mode %o, want %o", path, got, want)
		}
	}
	return nil
}
