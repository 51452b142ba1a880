//go:build lab

package release

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestLabStopVacates(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.container()
	l.write()
	if f, err := ReadFacts(l.runDir, l.record); err != nil || f != (Facts{InitAlive: true, HasProcesses: true, Mounted: true, MapperAlive: true, MapperHasProcesses: true}) {
		t.Errorf("facts %+v, %v", f, err)
	}
	if res := l.stop(shortTimeouts()); !res.Contained || !res.Vacated {
		t.Error("not vacated")
	}
	if f, err := ReadFacts(l.runDir, l.record); err != nil || !f.Gone() {
		t.Errorf("facts %+v, %v", f, err)
	}
}

// TestLabStopVacatesBesideAnotherNamespace: a program that is started in its own mount namespace
// has a copy of the mount, such as a virtual machine of libvirt or a unit with PrivateTmp. That
// must not keep the device in use.
func TestLabStopVacatesBesideAnotherNamespace(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.write()
	for _, propagation := range []string{"private", "slave"} {
		other := exec.Command("unshare", "--mount", "--propagation", propagation, "sh", "-c", "grep -c "+l.record.Storage.Mount+" /proc/self/mountinfo; exec sleep 60")
		out, err := other.StdoutPipe()
		if err == nil {
			err = other.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = other.Process.Kill(); _ = other.Wait() }()
		if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || strings.TrimSpace(line) != "1" {
			t.Fatalf("the other namespace has %q mounts of the volume, %v", line, err)
		}
	}
	if res := l.stop(shortTimeouts()); !res.Contained || !res.Vacated {
		t.Error("not vacated")
	}
}

// TestLabStopsPausedProcesses: a stopped starter and a stopped container are killed too (I7).
func TestLabStopsPausedProcesses(t *testing.T) {
	l := newLab(t)
	init := l.container()
	if err := unix.Kill(init.Process.Pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	res := StopContainer(t.Context(), l.runDir, l.record, Options{})
	if populated, err := (cgroupFS{proc: "/proc"}).Populated(l.record.Cgroups.Container); !res.Contained || populated || err != nil {
		t.Errorf("contained %t %q, populated %t %v", res.Contained, res.Reasons, populated, err)
	}
}

// TestLabInitWaitsForItsDisk: a container's init that waits for its disk can't exit. It counts as
// contained after it was killed, and not before (I5). An operator's shell in its PID namespace is
// killed too. The init exits when the disk answers.
func TestLabInitWaitsForItsDisk(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.run("fsfreeze", "--freeze", l.record.Storage.Mount)
	thaw := sync.OnceFunc(func() { l.run("fsfreeze", "--unfreeze", l.record.Storage.Mount) })
	t.Cleanup(thaw)
	l.cloneFlags = unix.CLONE_NEWPID
	writer := l.start(l.record.Cgroups.Container, nil, "sh", "-c", `echo ready; sleep 0.5; echo text >"$0"/late`, l.record.Storage.Mount)
	l.cloneFlags = 0
	shell := l.start(l.record.Cgroups.Mapper, nil, "nsenter", "--target", strconv.Itoa(writer.Process.Pid), "--pid", "sh", "-c", "echo ready; exec sleep 60")
	l.record.Init = Process{PID: writer.Process.Pid}
	if p, err := ProcessOf(writer.Process.Pid); err == nil {
		l.record.Init = p
	}
	l.save()
	tree := cgroupFS{proc: "/proc"}
	for range 100 {
		if s := tree.Survivors(l.record.Cgroups.Container); len(s) == 1 && strings.Contains(s[0], "state D") {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	if tree.AllDying(l.record.Cgroups.Container) || l.record.Init.isDying() {
		t.Error("reported as dying before it was killed")
	}
	c := Contain(t.Context(), l.runDir, l.record, "stopped")
	populated, err := tree.Populated(l.record.Cgroups.Container)
	t.Logf("contained after %v: %q", c.Took, c.Reasons)
	if !c.Done || !populated || err != nil {
		t.Errorf("contained %t, populated %t, %v", c.Done, populated, err)
	}
	if err := shell.Wait(); err == nil {
		t.Error("a shell in its PID namespace was not killed")
	}
	thaw()
	_ = writer.Wait()
	if _, err := os.Stat(filepath.Join(l.record.Storage.Mount, "late")); err != nil {
		t.Logf("the write has not happened: %v", err)
	}
	if res := l.stop(shortTimeouts()); !res.Vacated {
		t.Errorf("not vacated: %q", res.Reasons)
	}
}

// TestLabDyingProcesses: processes of an unreadable cgroup do not count as dying. Nor does a
// process of which only the first thread has exited.
func TestLabDyingProcesses(t *testing.T) {
	l := newLab(t)
	tree := cgroupFS{proc: "/proc"}
	if !tree.AllDying(l.record.Cgroups.Container) || tree.AllDying("") {
		t.Errorf("dying: empty cgroup %t, unreadable cgroup %t", tree.AllDying(l.record.Cgroups.Container), tree.AllDying(""))
	}
	headless := l.start(l.record.Cgroups.Container, []string{labFirstThreadExits + "=1"}, os.Args[0])
	p := Process{PID: headless.Process.Pid}
	for state := byte(0); state != 'Z'; time.Sleep(time.Millisecond) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
		if err != nil {
			t.Fatal(err)
		}
		stat, err := parseStat(string(text))
		if err != nil {
			t.Fatal(err)
		}
		state, p.Start = stat.state, stat.start
	}
	if alive, err := p.Alive(); !alive || err != nil || p.isDying() || tree.AllDying(l.record.Cgroups.Container) {
		t.Errorf("alive %t, %v, dying %t, its cgroup %t", alive, err, p.isDying(), tree.AllDying(l.record.Cgroups.Container))
	}
	_ = p.Signal(sigKill)
	_ = headless.Wait()
}

// TestLabMapperHangs: with a mapper that hangs, as without Ceph, the stop ends within its limit.
// The service is not vacated, and nothing is left on the node (I7).
func TestLabMapperHangs(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.container()
	l.write()
	if err := unix.Kill(l.mapper.Process.Pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if res := l.stop(shortTimeouts()); !res.Contained || res.Vacated {
		t.Errorf("got %+v", res)
	}
	if f, err := ReadFacts(l.runDir, l.record); err != nil || !f.Gone() {
		t.Errorf("still on the node: %+v, %v", f, err)
	}
}

func TestLabMapperKilled(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.write()
	if err := l.mapper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if res := l.stop(shortTimeouts()); !res.Contained || res.Vacated {
		t.Errorf("got %+v", res)
	}
}

// TestLabBusyMount: a volume in use by a process outside of the cgroup is not vacated.
func TestLabBusyMount(t *testing.T) {
	l := newLab(t)
	l.volume()
	f, err := os.Open(l.record.Storage.Mount)
	if err != nil {
		t.Fatal(err)
	}
	res := l.stop(shortTimeouts())
	_ = f.Close()
	if !res.Contained || res.Vacated {
		t.Errorf("got %+v", res)
	}
}

// TestLabIncompleteRecord: if the starter died before it saved the device, the mount and
// mapper.json have it.
func TestLabIncompleteRecord(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.record.Storage.Device = ""
	l.save()
	if res := l.stop(shortTimeouts()); !res.Vacated {
		t.Errorf("got %+v", res)
	}
}

func TestLabLinkDown(t *testing.T) {
	if os.Getenv("KEEPONE_LAB_NETNS") == "" {
		cmd := exec.Command("unshare", "--net", os.Args[0], "-test.run", "^TestLabLinkDown$", "-test.v")
		cmd.Env = append(os.Environ(), "KEEPONE_LAB_NETNS=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	l := newLab(t)
	l.run("ip", "link", "add", "ko-lab0", "type", "veth", "peer", "name", "ko-lab1")
	l.run("ip", "link", "set", "ko-lab0", "up")
	l.record.Network.Links = []string{"ko-lab0", "ko-missing"}
	isUp := func() bool {
		out, err := exec.Command("ip", "-oneline", "link", "show", "up", "dev", "ko-lab0").Output()
		if err != nil {
			t.Fatal(err)
		}
		return len(out) > 0
	}
	if !isUp() {
		t.Fatal("the link is not up")
	}
	if c := Contain(t.Context(), l.runDir, l.record, "test"); !c.Done || isUp() {
		t.Errorf("contained %t, up %t: %q", c.Done, isUp(), c.Reasons)
	}
	index, err := netLinks{}.Find("ko-lab0")
	if err != nil || index == 0 {
		t.Errorf("index %d, %v", index, err)
	}
	l.run("ip", "link", "delete", "ko-lab0")
	if err := (netLinks{}).Down(index); err != nil { // the link was removed between the two calls
		t.Error(err)
	}
	if index, err := (netLinks{}).Find("ko-lab0"); err != nil || index != 0 {
		t.Errorf("index %d of a removed link, %v", index, err)
	}
}

// TestLabCheckMount: the volume must be the top mount at its mount point, and its device must
// belong to its image.
func TestLabCheckMount(t *testing.T) {
	l := newLab(t)
	l.volume()
	if err := CheckMount(t.Context(), l.runDir, l.record); err != nil {
		t.Errorf("the volume: %v", err)
	}
	l.run("mount", "-t", "tmpfs", "none", l.record.Storage.Mount)
	if err := CheckMount(t.Context(), l.runDir, l.record); err == nil || !strings.Contains(err.Error(), "correct the device") {
		t.Errorf("another file system on top: %v", err)
	}
	l.run("umount", l.record.Storage.Mount)
	other := l.record
	other.Storage.FuseDir = t.TempDir()
	if err := CheckMount(t.Context(), t.TempDir(), other); err == nil || !strings.Contains(err.Error(), "does not belong to the image") {
		t.Errorf("a device of another image: %v", err)
	}
}

// TestLabDetachSparesOtherVolumes: a device is not detached if it belongs to another volume by now.
func TestLabDetachSparesOtherVolumes(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.run("umount", l.record.Storage.Mount)
	devices := system().devices
	ours := (&teardown{host: system(), runDir: l.runDir, record: l.record}).deviceQuery()
	attached := func() bool {
		t.Helper()
		found, err := devices.Find(t.Context(), ours)
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(found, l.record.Storage.Device)
	}
	wrong := ours
	wrong.connection++
	nameless := ours
	nameless.connection, nameless.file = 0, "/elsewhere/image"
	for name, want := range map[string]deviceQuery{"another connection": wrong, "another file": nameless} {
		if err := devices.Detach(t.Context(), l.record.Storage.Device, want); err != nil || !attached() {
			t.Errorf("%s: detached, %v", name, err)
		}
	}
	if err := devices.Detach(t.Context(), l.record.Storage.Device, ours); err != nil {
		t.Fatal(err)
	}
	// The kernel detaches a device at its last close, and another program that scans loop devices may have it open.
	if err := waitFor(t.Context(), 10*time.Second, func() (bool, error) { return !attached(), nil }); err != nil {
		t.Errorf("the volume's own device is still attached, %v", err)
	}
}

// TestLabOneChildPerCall: a sync that hangs has one child process, however often it is repeated.
// When it has ended, the next sync has a new one.
func TestLabOneChildPerCall(t *testing.T) {
	l := newLab(t)
	l.volume()
	mounts, err := system().mounts.List()
	if err != nil {
		t.Fatal(err)
	}
	volume := mounts[slices.IndexFunc(mounts, func(m Mount) bool { return m.Path == l.record.Storage.Mount })]
	if err := l.mapper.Process.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wake := sync.OnceFunc(func() { _ = l.mapper.Process.Signal(unix.SIGCONT) })
	t.Cleanup(wake)
	if err := os.WriteFile(filepath.Join(l.record.Storage.Mount, "late"), []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if err := system().mounts.Sync(ctx, volume); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("sync with a stopped mapper: %v", err)
		}
		cancel()
	}
	if n := countCalls(t); n != 1 {
		t.Errorf("%d children hang", n)
	}
	wake()
	if err := system().mounts.Sync(t.Context(), volume); err != nil || countCalls(t) != 0 {
		t.Errorf("%v, %d children left", err, countCalls(t))
	}
}

// countCalls returns how many children make a call for this process.
func countCalls(t *testing.T) int {
	t.Helper()
	files, err := filepath.Glob("/proc/self/task/*/children")
	if err != nil || len(files) == 0 {
		t.Fatalf("no list of children: %v", err)
	}
	n := 0
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for _, pid := range strings.Fields(string(text)) {
			words, _ := os.ReadFile("/proc/" + pid + "/cmdline")
			if strings.HasPrefix(string(words), childName) {
				n++
			}
		}
	}
	return n
}
