//go:build cgo && lab

package lxc

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	golxc "github.com/lxc/go-lxc"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxctest"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// oneHost answers every request with the name of the host.
type oneHost struct{}

func (oneHost) Fence(_ context.Context, host string, _ func(string)) hostsocket.Answer {
	return hostsocket.Answer{OK: true, Text: host + " is fenced"}
}

func (h oneHost) State(ctx context.Context, host string) hostsocket.Answer {
	return h.Fence(ctx, host, nil)
}
func (oneHost) List(context.Context) hostsocket.Answer { return hostsocket.Answer{OK: true} }

// withClient makes the files of a container that has keepone-host.
func withClient(t *testing.T, config string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "svc")
	if err := lxctest.Make(dir); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "rootfs/bin/keepone-host"), "github.com/keepone-ha/keepone/cmd/keepone-host")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	file, err := os.OpenFile(filepath.Join(dir, "config"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteString(config); err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

func startContainer(t *testing.T, o Options) (pid int) {
	t.Helper()
	var signal int
	line := startInProcess(t, o)
	if _, err := fmt.Sscanf(line, "init %d %d", &pid, &signal); err != nil {
		t.Fatalf("start printed %q", line)
	}
	t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGKILL) })
	return pid
}

// TestHostSocket: the container reaches the socket of its directory, also after a reboot and a restart of
// the daemon, and can't change the directory.
func TestHostSocket(t *testing.T) {
	for name, config := range map[string]string{
		"autodev":    "",
		"no autodev": "lxc.autodev = 0\n",
		"own mounts": "lxc.mount.entry = tmpfs run tmpfs rw,nodev,mode=755 0 0\nlxc.mount.entry = mqueue dev/mqueue mqueue rw,relatime,create=dir,optional 0 0\n",
	} {
		t.Run(name, func(t *testing.T) {
			dir, run := withClient(t, config), t.TempDir()
			hosts := filepath.Join(run, "services", "svc", "hosts")
			if err := hostsocket.MakeDir(hosts); err != nil {
				t.Fatal(err)
			}
			before, err := os.ReadFile(filepath.Join(dir, "config"))
			if err != nil {
				t.Fatal(err)
			}
			pid := startContainer(t, Options{Dir: dir, RunDir: run, HostSocket: hosts, Cgroup: cgroupOf(t, "self")})
			in := func(command string) int {
				code, err := Exec(filepath.Dir(dir), "svc", 0, 0, []string{"/bin/sh", "-c", command})
				if err != nil {
					t.Errorf("%s: %v", command, err)
				}
				return code
			}
			record := release.Record{Cgroups: release.Cgroups{Container: cgroupOf(t, fmt.Sprint(pid))}}
			for range 2 { // the second daemon takes over the path
				server, err := hostsocket.Listen(hostsocket.Options{Dir: hosts, Handler: oneHost{}, IsInside: record.HasProcess, IsAdmin: hostsocket.IsAdmin, Log: slog.Default()})
				if err != nil {
					t.Fatal(err)
				}
				if code := in("keepone-host fence n3"); code != 0 {
					t.Errorf("fence from within the container: %d", code)
				}
				if a, err := hostsocket.Ask(t.Context(), hosts, hostsocket.Request{Action: hostsocket.Fence, Host: "n3"}, func(string) {}); err != nil || a.OK {
					t.Errorf("from outside of the container: %+v, %v", a, err)
				}
				if err := server.Close(); err != nil {
					t.Error(err)
				}
			}
			if code := in("echo >/dev/keepone/more"); code == 0 {
				t.Error("the container can write to the node's /run")
			}
			reboot(t, dir, run, pid)
			if code := in("cd /dev/keepone"); code != 0 {
				t.Error("no directory after a reboot")
			}
			if after, err := os.ReadFile(filepath.Join(dir, "config")); err != nil || string(after) != string(before) {
				t.Errorf("the config on the volume has changed: %v", err)
			}
			if mounts := mountsThatName(t, hosts, dir, lxcspec.HostSocketDir); len(mounts) > 0 {
				t.Errorf("the node has the container's mounts too: %q", mounts)
			}
		})
	}
}

// mountsThatName returns the lines of this process's mount table that contain one of the paths. The table
// also lists the mounts of other tests that run on the machine.
func mountsThatName(t *testing.T, paths ...string) []string {
	t.Helper()
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for line := range strings.Lines(string(table)) {
		if slices.ContainsFunc(paths, func(path string) bool { return strings.Contains(line, path) }) {
			found = append(found, line)
		}
	}
	return found
}

// reboot reboots the container and waits for its next init.
func reboot(t *testing.T, dir, run string, last int) {
	t.Helper()
	c, err := golxc.NewContainer("svc", filepath.Dir(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Release() }()
	_, _ = Exec(filepath.Dir(dir), "svc", 0, 0, []string{"/bin/reboot", "-f", "-n"}) // the command ends with the container
	for began, pid := time.Now(), last; pid == last || pid <= 0; pid = c.InitPid() {
		if time.Since(began) > 10*time.Second {
			t.Fatalf("no next init: %s", loggedErrors(logFile(run)))
		}
		time.Sleep(5 * time.Millisecond)
	}
	next := c.InitPid()
	t.Cleanup(func() { _ = unix.Kill(next, unix.SIGKILL) })
}

// TestNoHostSocket: a clone has no way to fence hosts, and a container starts without the directory.
func TestNoHostSocket(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"clone":        func(o *Options) { o.Isolated = true },
		"no directory": func(o *Options) { o.HostSocket = filepath.Join(o.RunDir, "none") },
	} {
		dir, run := filepath.Join(t.TempDir(), "svc"), t.TempDir()
		if err := lxctest.Make(dir); err != nil {
			t.Fatal(err)
		}
		o := Options{Dir: dir, RunDir: run, HostSocket: filepath.Join(run, "hosts"), Cgroup: cgroupOf(t, "self")}
		if err := hostsocket.MakeDir(o.HostSocket); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(o.HostSocket, "mark"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		change(&o)
		pid := startContainer(t, o)
		code, err := Exec(filepath.Dir(dir), "svc", 0, 0, []string{"/bin/sh", "-c", "cat /dev/keepone/mark"})
		if err != nil || code == 0 {
			t.Errorf("%s: the container has the directory: %d, %v", name, code, err)
		}
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}
