//go:build lab

package release

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The lab tests check that the real kernel behaves as the fakes do: cgroup v2, namespaces, and a
// FUSE file with a loop device and ext4. They need root, and clean up. The mapper is this program
// with labMapper set.
const labMapper = "KEEPONE_LAB_MAPPER"

// labFirstThreadExits makes this program end only its first thread.
const labFirstThreadExits = "KEEPONE_LAB_HEADLESS"

func init() { // in the first thread
	if os.Getenv(labFirstThreadExits) != "" {
		fmt.Println("ready")
		unix.RawSyscall(unix.SYS_EXIT, 0, 0, 0)
	}
}

func TestMain(m *testing.M) {
	if dir := os.Getenv(labMapper); dir != "" {
		os.Exit(mapperMain(dir))
	}
	if os.Geteuid() != 0 {
		fmt.Fprintln(os.Stderr, "the lab tests of pkg/node/release need root")
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// mapperMain serves <backing>/image at the service's FUSE directory until SIGTERM.
func mapperMain(runDir string) int {
	backing := os.Getenv("KEEPONE_LAB_BACKING")
	root, err := fs.NewLoopbackRoot(backing)
	if err != nil {
		return 2
	}
	timeout := time.Hour
	server, err := fs.Mount(FuseDir(runDir, "one"), root, &fs.Options{
		AttrTimeout: &timeout, EntryTimeout: &timeout, MountOptions: fuse.MountOptions{DirectMount: true, FsName: "lab"},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 3
	}
	var st unix.Stat_t
	if err := unix.Stat(FuseDir(runDir, "one"), &st); err != nil {
		return 4
	}
	if err := SaveMapper(runDir, "one", Mapper{Connection: unix.Minor(st.Dev)}); err != nil {
		return 5
	}
	fmt.Println("ready")
	term := make(chan os.Signal, 1)
	signal.Notify(term, unix.SIGTERM)
	<-term
	if err := server.Unmount(); err != nil {
		return 6
	}
	if err := SaveMapperExit(runDir, "one", MapperExit{Flushed: true, Unlocked: true}); err != nil {
		return 7
	}
	return 0
}

// lab is one service on the real kernel.
type lab struct {
	t          *testing.T
	runDir     string
	record     Record
	mapper     *exec.Cmd
	cloneFlags uintptr // for the next process: CLONE_NEWPID makes it an init
}

func cgroup2(t *testing.T) string {
	t.Helper()
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var st unix.Statfs_t
		if unix.Statfs(dir, &st) == nil && st.Type == unix.CGROUP2_SUPER_MAGIC {
			return dir
		}
	}
	t.Fatal("no cgroup v2 is mounted")
	return ""
}

func newLab(t *testing.T) *lab {
	root := filepath.Join(cgroup2(t), fmt.Sprintf("keepone-release-%d", os.Getpid()), "one")
	l := &lab{t: t, runDir: t.TempDir()}
	l.record = Record{
		Service: "one", Epoch: 1, Run: 1,
		Cgroups: Cgroups{Container: filepath.Join(root, "run"), Mapper: filepath.Join(root, "map")},
		Storage: Storage{Kind: KindLoop, Mount: filepath.Join(t.TempDir(), "volume"), FuseDir: FuseDir(l.runDir, "one")},
	}
	for _, dir := range []string{l.record.Cgroups.Container, l.record.Cgroups.Mapper, l.record.Storage.Mount, l.record.Storage.FuseDir} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(l.cleanUp)
	l.save()
	return l
}

func (l *lab) save() {
	l.t.Helper()
	if err := l.record.Save(l.runDir); err != nil {
		l.t.Fatal(err)
	}
}

// cleanUp stops the service and checks that nothing is left.
func (l *lab) cleanUp() {
	_ = Stop(l.t.Context(), l.runDir, l.record, Options{SyncTimeout: time.Second, UnmountTimeout: time.Second, UnmapTimeout: time.Second, MapperTimeout: time.Second})
	if l.mapper != nil {
		_ = l.mapper.Wait()
	}
	root := filepath.Dir(filepath.Dir(l.record.Cgroups.Container))
	var dirs []string
	_ = filepath.WalkDir(root, func(dir string, d os.DirEntry, _ error) error {
		if d != nil && d.IsDir() {
			dirs = append(dirs, dir)
		}
		return nil
	})
	for _, dir := range slices.Backward(dirs) { // deepest first
		_ = unix.Rmdir(dir)
	}
	if left := Leftovers(Paths{RunDir: l.runDir, CgroupRoot: root, Volumes: filepath.Dir(l.record.Storage.Mount)}); len(left) > 0 {
		l.t.Errorf("still on the node: %+v", left)
	}
}

// start starts a program in a cgroup and waits until it prints "ready".
func (l *lab) start(cgroup string, env []string, argv ...string) *exec.Cmd {
	l.t.Helper()
	dir, err := os.Open(cgroup)
	if err != nil {
		l.t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd()), Cloneflags: l.cloneFlags}
	out, err := cmd.StdoutPipe()
	if err != nil {
		l.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || !strings.Contains(line, "ready") {
		l.t.Fatalf("%v printed %q, %v", argv, line, err)
	}
	return cmd
}

// container starts an init, and in a nested cgroup a process that ignores all signals that it can.
func (l *lab) container() *exec.Cmd {
	l.t.Helper()
	nested := filepath.Join(l.record.Cgroups.Container, "lxc.payload", "deep")
	if err := os.MkdirAll(nested, 0o755); err != nil {
		l.t.Fatal(err)
	}
	deep := l.start(nested, nil, "sh", "-c", "trap '' TERM HUP INT; echo ready; while :; do sleep 1; done")
	init := l.start(l.record.Cgroups.Container, nil, "sh", "-c", "trap 'exit 0' USR1; echo ready; while :; do sleep 0.05; done")
	l.t.Cleanup(func() { _ = deep.Wait(); _ = init.Wait() })
	var err error
	if l.record.Init, err = ProcessOf(init.Process.Pid); err != nil {
		l.t.Fatal(err)
	}
	l.record.HaltSignal = int(unix.SIGUSR1)
	l.save()
	return init
}

// volume maps and mounts a small ext4 file system.
func (l *lab) volume() {
	l.t.Helper()
	backing := l.t.TempDir()
	image := filepath.Join(backing, "image")
	f, err := os.Create(image)
	if err == nil {
		err = errors.Join(f.Truncate(32<<20), f.Close())
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.run("mkfs.ext4", "-q", image)
	l.mapper = l.start(l.record.Cgroups.Mapper, []string{labMapper + "=" + l.runDir, "KEEPONE_LAB_BACKING=" + backing}, os.Args[0])
	l.record.Storage.Device = strings.TrimSpace(l.run("losetup", "--show", "-f", filepath.Join(l.record.Storage.FuseDir, "image")))
	l.run("mount", l.record.Storage.Device, l.record.Storage.Mount)
	l.save()
}

func (l *lab) run(argv ...string) string {
	l.t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		l.t.Fatalf("%v: %v: %s", argv, err, out)
	}
	return string(out)
}

func (l *lab) write() {
	l.t.Helper()
	if err := os.WriteFile(filepath.Join(l.record.Storage.Mount, "file"), make([]byte, 1<<20), 0o644); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) stop(o Options) Result {
	l.t.Helper()
	started := time.Now()
	res := Stop(l.t.Context(), l.runDir, l.record, o)
	l.t.Logf("%v contained %t vacated %t %q %v", time.Since(started), res.Contained, res.Vacated, res.Reasons, res.Steps)
	if took := time.Since(started); took > o.MaxStopTime() {
		l.t.Errorf("the stop took %v, its limit is %v", took, o.MaxStopTime())
	}
	return res
}

// shortTimeouts makes failing stops end soon.
func shortTimeouts() Options {
	return Options{ShutdownTimeout: 2 * time.Second, SyncTimeout: 2 * time.Second, UnmountTimeout: 2 * time.Second, UnmapTimeout: 2 * time.Second, MapperTimeout: 2 * time.Second}
}
