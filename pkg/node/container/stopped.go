package container

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// EndStopped implements agent.EndStopped. A process that a signal has stopped accepts connections and never
// responds. It also ignores a request to exit, so an orderly stop of its container would wait for it.
func (c *Containers) EndStopped(service core.ServiceSpec, log *slog.Logger) (ended string) {
	record, err := release.Load(c.RunDir, service.Name)
	if err != nil {
		return ""
	}
	var ports []int
	for _, p := range service.Probes {
		ports = append(ports, p.Port)
	}
	ended, err = endStoppedServer(record, ports)
	if err != nil {
		log.Debug("search for a stopped process", "service", string(service.Name), "err", err)
	}
	return ended
}

// endStoppedServer kills the processes of a container that a signal has stopped and that listen on one of the
// ports. It returns the name of one, or "" if there is none.
func endStoppedServer(record release.Record, ports []int) (ended string, err error) {
	sockets, err := listening(record.Init.PID, ports)
	if err != nil || len(sockets) == 0 {
		return "", err
	}
	pids, err := record.Processes()
	if err != nil {
		return "", err
	}
	var failed []error
	for _, pid := range pids {
		name, err := endIfStopped(record, pid, sockets)
		if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) {
			failed = append(failed, err)
		}
		if name != "" {
			ended = name
		}
	}
	return ended, errors.Join(failed...)
}

func endIfStopped(record release.Record, pid int, sockets []string) (name string, err error) {
	fd, err := unix.PidfdOpen(pid, 0) // the PID may be another process's soon
	if err != nil {
		return "", fmt.Errorf("open process %d: %w", pid, err)
	}
	defer func() { _ = unix.Close(fd) }()
	process, err := release.ProcessOf(pid)
	if err != nil {
		return "", err
	}
	if name, err = process.Stopped(); name == "" || err != nil {
		return "", err
	}
	if inside, err := record.HasProcess(pid); !inside || err != nil {
		return "", err
	}
	if has, err := hasSocket(pid, sockets); !has || err != nil {
		return "", err
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil {
		return "", fmt.Errorf("kill process %d: %w", pid, err)
	}
	return name, nil
}

// listening returns the sockets that listen on one of the ports, as /proc/PID/fd names them, in the network namespace
// of a process.
func listening(pid int, ports []int) ([]string, error) {
	var all []string
	for _, table := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table))
		if errors.Is(err, os.ErrNotExist) { // without IPv6
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read sockets of process %d: %w", pid, err)
		}
		all = append(all, parseListening(string(text), ports)...)
	}
	return all, nil
}

// parseListening reads the table /proc/net/tcp. Its columns are number, local address, remote address, state, …, and
// the tenth is the socket.
func parseListening(table string, ports []int) []string {
	const listens = "0A"
	var all []string
	for lines := bufio.NewScanner(strings.NewReader(table)); lines.Scan(); {
		f := strings.Fields(lines.Text())
		if len(f) < 10 || f[3] != listens {
			continue
		}
		_, hex, _ := strings.Cut(f[1], ":")
		if port, err := strconv.ParseUint(hex, 16, 16); err == nil && slices.Contains(ports, int(port)) {
			all = append(all, "socket:["+f[9]+"]")
		}
	}
	return all
}

func hasSocket(pid int, sockets []string) (bool, error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	files, err := os.ReadDir(dir)
	if err != nil {
		return false, fmt.Errorf("read files of process %d: %w", pid, err)
	}
	return slices.ContainsFunc(files, func(file os.DirEntry) bool {
		is, err := os.Readlink(filepath.Join(dir, file.Name()))
		return err == nil && slices.Contains(sockets, is)
	}), nil
}
