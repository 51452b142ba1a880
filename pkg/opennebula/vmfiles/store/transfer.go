package store

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxFile is more than a kernel or an initrd of any distribution.
	maxFile = 512 << 20
	// hostTimeout limits one command, even if keeponed has stopped waiting for it.
	hostTimeout = 2 * time.Minute
)

// Renew copies the files that have changed, for those of the VMs that run on the host. It returns a result for each of
// those VMs. After a failure a VM keeps its earlier copy.
func (s Store) Renew(ctx context.Context, host Host, vms []int) (map[int]error, error) {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	unlock, err := s.lock(unix.LOCK_SH)
	if err != nil {
		return nil, err
	}
	defer unlock()
	listed, err := host.list(ctx, vms)
	if err != nil {
		return nil, err
	}
	results := map[int]error{}
	for vm, files := range listed {
		results[vm] = s.renewVM(ctx, host, vm, files)
	}
	return results, nil
}

func (s Store) renewVM(ctx context.Context, host Host, vm int, files []File) error {
	known, _ := s.Files(vm) // a damaged manifest is replaced
	for i, file := range files {
		at := slices.IndexFunc(known, func(k File) bool { return k.Path == file.Path && k.Stamp == file.Stamp })
		if at >= 0 {
			files[i] = known[at]
			continue
		}
		sum, err := s.fetch(ctx, host, file)
		if err != nil {
			return fmt.Errorf("copy %s: %w", file.Path, err)
		}
		files[i].SHA256 = sum
	}
	if slices.Equal(files, known) {
		return nil
	}
	return s.setFiles(vm, files)
}

func (s Store) fetch(ctx context.Context, host Host, file File) (sum string, err error) {
	switch {
	case file.Stamp == "":
		return "", os.ErrNotExist
	case file.Size > maxFile:
		return "", fmt.Errorf("it is larger than %d MiB", maxFile>>20)
	}
	if err := s.checkRoom(file.Size); err != nil {
		return "", err
	}
	return s.addContent(func(w io.Writer) error {
		return host.run(ctx, nil, &limitedWriter{w, file.Size}, readScript, file.Path, file.Stamp)
	})
}

// Put writes the copies of a VM to a host that does not run the VM.
func (s Store) Put(ctx context.Context, host Host, vm int) error {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	unlock, err := s.lock(unix.LOCK_SH)
	if err != nil {
		return err
	}
	defer unlock()
	files, err := s.Files(vm)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("VM %d has no copy", vm)
	}
	for _, file := range files {
		if err := s.putFile(ctx, host, vm, file); err != nil {
			return fmt.Errorf("write %s: %w", file.Path, err)
		}
	}
	return nil
}

func (s Store) putFile(ctx context.Context, host Host, vm int, file File) error {
	packed, err := os.Open(s.contentPath(file.SHA256))
	if err != nil {
		return err
	}
	defer packed.Close()
	content, err := gzip.NewReader(packed)
	if err != nil {
		return err
	}
	return host.run(ctx, content, io.Discard, writeScript, file.Path, file.SHA256, fmt.Sprint("one-", vm))
}
