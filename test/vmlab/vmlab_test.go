package vmlab

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/lab"
)

func TestClosure(t *testing.T) {
	t.Parallel()
	const deps = "kernel/fs/ext4/ext4.ko: kernel/lib/crc16.ko kernel/fs/mbcache.ko kernel/fs/jbd2/jbd2.ko\nkernel/lib/crc16.ko:\n" +
		"kernel/fs/mbcache.ko:\nkernel/fs/jbd2/jbd2.ko:\nkernel/net/bridge/bridge.ko: kernel/net/802/stp.ko kernel/net/llc/llc.ko\n" +
		"kernel/net/802/stp.ko: kernel/net/llc/llc.ko\nkernel/net/llc/llc.ko:\nkernel/drivers/virtio/virtio-blk.ko:\n"
	const builtin = "kernel/drivers/virtio/virtio_pci.ko\nkernel/drivers/virtio/virtio-ring.ko\n"
	files, err := closure(deps, builtin, []string{"virtio_pci", "virtio_ring", "virtio_blk", "ext4", "bridge"})
	if err != nil {
		t.Fatal(err)
	}
	at := func(part string) int {
		return slices.IndexFunc(files, func(f string) bool { return strings.HasSuffix(f, "/"+part) })
	}
	for _, pair := range [][2]string{{"jbd2.ko", "ext4.ko"}, {"llc.ko", "stp.ko"}, {"stp.ko", "bridge.ko"}} {
		if at(pair[0]) < 0 || at(pair[0]) > at(pair[1]) {
			t.Errorf("%s is not before %s in %v", pair[0], pair[1], files)
		}
	}
	if _, err := closure(deps, builtin, []string{"rbd"}); err == nil {
		t.Error("a module that the kernel does not have was found")
	}
}

// TestCompressedModules checks that insmod gets modules without compression, which Debian 13 uses.
func TestCompressedModules(t *testing.T) {
	t.Parallel()
	files, err := closure("kernel/fs/ext4/ext4.ko.xz: kernel/fs/mbcache.ko.xz\nkernel/fs/mbcache.ko.xz:\n", "", []string{"ext4"})
	if want := []string{"kernel/fs/mbcache.ko.xz", "kernel/fs/ext4/ext4.ko.xz"}; err != nil || !slices.Equal(files, want) {
		t.Errorf("%q, %v: expected %q", files, err, want)
	}
	if _, err := exec.LookPath("xz"); err != nil {
		t.Skip("xz is not installed")
	}
	path := filepath.Join(t.TempDir(), "ext4.ko")
	if err := os.WriteFile(path, []byte("module"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "xz", path).CombinedOutput(); err != nil {
		t.Fatalf("xz: %v: %s", err, out)
	}
	if text, err := readModule(t.Context(), path+".xz"); err != nil || string(text) != "module" {
		t.Errorf("%q, %v", text, err)
	}
}

// TestInitrd reads the archive with cpio.
func TestInitrd(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cpio"); err != nil {
		t.Skip("cpio is not installed")
	}
	var archive bytes.Buffer
	c := &cpio{w: &archive}
	c.entry("bin", 0o40755, nil)
	c.entry("bin/odd", 0o100755, []byte("five\n"))
	c.entry("init", 0o100755, []byte(vmFile("init")))
	c.entry("TRAILER!!!", 0, nil)
	if c.err != nil {
		t.Fatal(c.err)
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "cpio", "-i", "--quiet")
	cmd.Dir, cmd.Stdin = dir, &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cpio: %v: %s", err, out)
	}
	for name, want := range map[string]string{"bin/odd": "five\n", "init": vmFile("init")} {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(text) != want {
			t.Errorf("%s: %q, %v", name, text, err)
		}
	}
}

// TestMonitor acts as qemu, which sends events between its answers.
func TestMonitor(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "qmp")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte("{\"QMP\": {}}\n"))
			in := json.NewDecoder(conn)
			for {
				var order command
				if in.Decode(&order) != nil {
					break
				}
				said := "{\"event\": \"STOP\"}\n{\"return\": {}}\n"
				switch order.Execute {
				case "burn":
					said = "{\"error\": {\"desc\": \"not found\"}}\n"
				case "human-monitor-command":
					said = fmt.Sprintf("{\"event\": \"STOP\"}\n{\"return\": %q}\n", order.Arguments["command-line"])
				}
				_, _ = conn.Write([]byte(said))
			}
			conn.Close()
		}
	}()
	if _, err := monitor(t.Context(), socket, "stop", nil); err != nil {
		t.Error(err)
	}
	if said, err := monitor(t.Context(), socket, "human-monitor-command", map[string]any{"command-line": "savevm x"}); err != nil || said != `"savevm x"` {
		t.Errorf("an order with words: %q, %v", said, err)
	}
	if _, err := monitor(t.Context(), socket, "burn", nil); err == nil || !strings.Contains(err.Error(), "not found") {
		t.Errorf("an order that qemu refuses: %v", err)
	}
}

func TestDigestTellsPartsApart(t *testing.T) {
	t.Parallel()
	if digest("ab", "c") == digest("a", "bc") {
		t.Error("parts that add up to the same text have one digest")
	}
}

// TestResets reads events in the order of qemu 7.2. After each reset of a guest the firmware causes
// one or two more.
func TestResets(t *testing.T) {
	t.Parallel()
	reset := func(second int) string {
		return fmt.Sprintf(`{"timestamp": {"seconds": %d, "microseconds": 7}, "event": "RESET", "data": {"guest": true, "reason": "guest-reset"}}`, second)
	}
	for name, row := range map[string]struct {
		events string
		want   []lab.Ending
	}{
		"a reboot":              {reset(100) + reset(100), []lab.Ending{lab.Rebooted}},
		"two reboots":           {reset(100) + reset(101) + reset(130) + reset(131), []lab.Ending{lab.Rebooted, lab.Rebooted}},
		"powers itself off":     {`{"timestamp": {"seconds": 100}, "event": "SHUTDOWN", "data": {"guest": true, "reason": "guest-shutdown"}}`, []lab.Ending{lab.Rebooted}},
		"killed by the lab":     {`{"timestamp": {"seconds": 100}, "event": "SHUTDOWN", "data": {"guest": false, "reason": "host-signal"}}`, nil},
		"stopped and continued": {`{"timestamp": {"seconds": 100}, "event": "STOP"} {"timestamp": {"seconds": 101}, "event": "RESUME"}`, nil},
		"watchdog, then a reboot": {
			`{"timestamp": {"seconds": 100}, "event": "WATCHDOG", "data": {"action": "reset"}}` + reset(100) + reset(100) + reset(101) + reset(160),
			[]lab.Ending{lab.WatchdogReset, lab.Rebooted},
		},
	} {
		var r resets
		var got []lab.Ending
		for in := json.NewDecoder(strings.NewReader(row.events)); in.More(); {
			var e event
			if err := in.Decode(&e); err != nil {
				t.Fatal(err)
			}
			if by := r.read(e); by != "" {
				got = append(got, by)
			}
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: %q, expected %q", name, got, row.want)
		}
	}
}
