package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/journal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	consoleEvery = time.Second
	consoleChunk = 64 << 10 // read at once
)

// CopyConsoles copies the consoles of the containers here to the journal. LXC writes them to files, so no
// container waits for the daemon. The next daemon continues where this one stopped.
func (c *Containers) CopyConsoles(ctx context.Context, log *slog.Logger) {
	if !journal.StderrIsJournal() {
		return
	}
	written := journal.NewConsoles()
	for {
		written.ReportDropped()
		services, err := c.Services()
		for _, name := range services {
			err = errors.Join(err, copyConsole(c.RunDir, name, func(text string) { written.Write(string(name), text) }))
		}
		if err != nil {
			log.Debug("read consoles", "err", err)
		}
		if clock.Pause(ctx, boottime.Together(boottime.Now(), consoleEvery)) != nil {
			return
		}
	}
}

// copyConsole passes the new complete lines of a console's file to write, and remembers the
// position.
func copyConsole(runDir string, service core.ServiceName, write func(string)) error {
	path := release.ConsoleLog(runDir, service)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	noted, _ := os.ReadFile(path + ".read") // without the file it begins at the start
	from, _ := strconv.ParseInt(string(noted), 10, 64)
	if from > info.Size() {
		from = 0 // the file was truncated
	}
	if from == info.Size() {
		return nil
	}
	buf := make([]byte, consoleChunk)
	n, err := f.ReadAt(buf, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	text := string(buf[:n])
	if end := strings.LastIndexByte(text, '\n') + 1; end > 0 || n < len(buf) {
		text = text[:end]
	}
	if text == "" {
		return nil
	}
	write(text)
	return os.WriteFile(path+".read", []byte(strconv.FormatInt(from+int64(len(text)), 10)), 0o600)
}

// Services returns the services that have a directory in the run directory.
func (c *Containers) Services() ([]core.ServiceName, error) {
	entries, err := os.ReadDir(release.ServicesDir(c.RunDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list records: %w", err)
	}
	var names []core.ServiceName
	for _, e := range entries {
		names = append(names, core.ServiceName(e.Name()))
	}
	return names, nil
}
