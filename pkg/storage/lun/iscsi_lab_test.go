//go:build lab

package lun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The lab tests run this package against a real tgtd, and need no SCSI in the kernel. The device of a path is a file
// of FUSE that passes SG_IO on to an iSCSI session, and each node has a directory in place of sysfs.

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) {
		return func() {}, errors.Join(
			unix.Mount("none", "/dev", "tmpfs", 0, ""),
			unix.Mknod("/dev/null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))),
			unix.Mknod("/dev/fuse", unix.S_IFCHR|0o666, int(unix.Mkdev(10, 229))),
			os.MkdirAll("/run/tgtd", 0o700),
		)
	}))
}

const (
	portal     = "127.0.0.1:3260" // in the network namespace of the tests
	targetName = "iqn.2026-01.test:lun"
	lunSize    = 64 << 20
)

// The operation codes of SCSI that the tests look at.
const (
	opTestReady, opInquiry, opModeSense = 0x00, 0x12, 0x1a
	opReserveIn, opReserveOut           = 0x5e, 0x5f
	opRead, opWrite, opCapacity         = 0x88, 0x8a, 0x9e
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// target is a tgtd with one LUN.
type target struct {
	t     *testing.T
	spec  core.VolumeSpec
	disks int
	// filter changes the behaviour of paths that log in afterwards.
	filter filter
}

// startTarget takes more options of tgtadm for the LUN.
func startTarget(t *testing.T, options string) *target {
	t.Helper()
	if _, err := exec.LookPath("tgtd"); err != nil {
		t.Fatal("the package tgt is missing: run test/deps.sh --test")
	}
	disk := filepath.Join(t.TempDir(), "disk")
	must(t, errors.Join(os.WriteFile(disk, nil, 0o600), os.Truncate(disk, lunSize)))
	daemon := exec.CommandContext(t.Context(), "tgtd", "--foreground", "--iscsi", "portal="+portal)
	must(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Wait() })
	tgtadm := func(words string) error {
		out, err := exec.CommandContext(t.Context(), "tgtadm", strings.Fields("--lld iscsi "+words)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("tgtadm %s: %w: %s", words, err, out)
		}
		return nil
	}
	for began := time.Now(); tgtadm("--mode target --op show") != nil && time.Since(began) < time.Minute; {
		time.Sleep(10 * time.Millisecond)
	}
	must(t, tgtadm("--tid 1 --mode target --op new --targetname "+targetName))
	must(t, tgtadm("--tid 1 --mode logicalunit --op new --lun 1 --backing-store "+disk+" "+options))
	must(t, tgtadm("--tid 1 --mode target --op bind --initiator-address 127.0.0.1"))
	return &target{t: t, spec: core.VolumeSpec{LUN: core.LUNPrefix + "60000000000000000e00000000010001"}, filter: unchanged}
}

// command is one command of SCSI, and response its result.
type (
	command struct {
		cdb, data []byte
		writes    bool
	}
	response struct {
		status byte
		sense  []byte
	}
	// filter stands between a path and tgtd, to give tgtd the behaviour of another target.
	filter func(c command, send func(command) response) response
)

func unchanged(c command, send func(command) response) response { return send(c) }

func refusal(key, code, qualifier byte) response {
	return response{statusCheck, []byte{0x70, 2: key, 7: 10, 12: code, 13: qualifier, 17: 0}}
}

// session is one path.
type session struct {
	fs.Inode
	t         *testing.T
	name      string // of its disk
	initiator string

	mu     sync.Mutex
	conn   net.Conn
	number uint32 // of the next command
	filter filter
}

func (s *session) setFilter(f filter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filter = f
}

// login replaces the session, as the initiator does after a lost connection.
func (s *session) login() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		must(s.t, s.conn.Close())
	}
	conn, err := (&net.Dialer{}).DialContext(s.t.Context(), "tcp", portal)
	must(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	must(s.t, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	s.conn, s.number = conn, 1
	keys := "InitiatorName=" + s.initiator + "\x00TargetName=" + targetName + "\x00SessionType=Normal\x00ImmediateData=Yes\x00"
	must(s.t, s.transmit([48]byte{0x43, 0x87, 8: 0x80, 13: 1}, []byte(keys)))
	if header, _, err := s.receive(); err != nil || header[36] != 0 {
		s.t.Fatalf("login: %x, %v", header, err)
	}
}

func (s *session) transmit(header [48]byte, data []byte) error {
	big.PutUint32(header[4:], uint32(len(data)))
	big.PutUint32(header[16:], s.number)
	big.PutUint32(header[24:], s.number)
	_, err := s.conn.Write(slices.Concat(header[:], data, make([]byte, -len(data)&3)))
	return err
}

func (s *session) receive() (header [48]byte, data []byte, err error) {
	if _, err := io.ReadFull(s.conn, header[:]); err != nil {
		return header, nil, err
	}
	size := int(big.Uint32(header[4:]) & 0xffffff)
	data = make([]byte, size+(-size&3))
	_, err = io.ReadFull(s.conn, data)
	return header, data[:size], err
}

// exchange sends a command to tgtd.
func (s *session) exchange(c command) (response, error) {
	const final, reads, writes, simple = 0x80, 0x40, 0x20, 0x01
	const dataIn, scsiResponse = 0x25, 0x21
	header := [48]byte{0x01, final | simple, 9: 1}
	var immediate []byte
	if c.writes {
		header[1] |= writes
		immediate = c.data
	} else if len(c.data) > 0 {
		header[1] |= reads
	}
	big.PutUint32(header[20:], uint32(len(c.data)))
	copy(header[32:], c.cdb)
	if err := s.transmit(header, immediate); err != nil {
		return response{}, err
	}
	s.number++
	for {
		header, body, err := s.receive()
		if err != nil {
			return response{}, err
		}
		switch header[0] & 0x3f {
		case dataIn:
			copy(c.data[big.Uint32(header[40:]):], body)
			if hasStatus := header[1]&1 != 0; hasStatus {
				return response{status: header[3]}, nil
			}
		case scsiResponse:
			return response{header[3], body[min(2, len(body)):]}, nil
		default:
			return response{}, fmt.Errorf("unexpected message %#x", header[0])
		}
	}
}

func (s *session) execute(c command) response {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.filter(c, func(c command) response {
		r, err := s.exchange(c)
		if err != nil {
			s.t.Errorf("%s: %v", s.name, err)
			return response{status: statusBusy}
		}
		return r
	})
}

func (s *session) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, 0, 0
}

// Ioctl has a caller in this process, so its argument is a valid address.
func (s *session) Ioctl(_ context.Context, _ fs.FileHandle, _ uint32, arg uint64, _, _ []byte) (int32, syscall.Errno) {
	h := *(**sgHeader)(unsafe.Pointer(&arg))
	r := s.execute(command{unsafe.Slice(h.cdb, h.cdbLen), unsafe.Slice(h.data, h.dataLen), h.direction == toDevice})
	h.status = r.status
	h.senseN = uint8(copy(unsafe.Slice(h.sense, h.senseCap), r.sense))
	return 0, 0
}

// rescanFile is the file `rescan` of a path.
type rescanFile struct {
	fs.Inode
	scan func()
}

func (f *rescanFile) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *rescanFile) Setattr(context.Context, fs.FileHandle, *fuse.SetAttrIn, *fuse.AttrOut) syscall.Errno {
	return 0
}

func (f *rescanFile) Write(_ context.Context, _ fs.FileHandle, data []byte, _ int64) (uint32, syscall.Errno) {
	f.scan()
	return uint32(len(data)), 0
}

// node is a machine with paths to the LUN.
type node struct {
	t        *testing.T
	spec     core.VolumeSpec
	sys, run string
	paths    []*session
}

// newNode logs in on each path, and scans it.
func (tg *target) newNode(paths int) *node {
	t := tg.t
	t.Helper()
	n := &node{t: t, spec: tg.spec, sys: t.TempDir(), run: t.TempDir()}
	for range paths {
		name := "sd" + string(rune('a'+tg.disks))
		tg.disks++
		s := &session{t: t, name: name, initiator: "iqn.2026-01.test:" + name, filter: tg.filter}
		s.login()
		n.paths = append(n.paths, s)
	}
	dir, root := t.TempDir(), &fs.Inode{}
	addFiles := func(ctx context.Context) {
		file := fs.StableAttr{Mode: unix.S_IFREG}
		for _, s := range n.paths {
			root.AddChild(s.name, root.NewPersistentInode(ctx, s, file), false)
			root.AddChild(s.name+"-rescan", root.NewPersistentInode(ctx, &rescanFile{scan: func() { n.scan(s) }}, file), false)
		}
	}
	server, err := fs.Mount(dir, root, &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true}, OnAdd: addFiles})
	must(t, err)
	t.Cleanup(func() { _ = server.Unmount() })
	for _, s := range n.paths {
		n.set(s.name+"/device/state", "running")
		n.scan(s)
		must(t, os.Symlink(filepath.Join(dir, s.name+"-rescan"), n.file(s.name+"/device/rescan")))
		must(t, os.Symlink(filepath.Join(dir, s.name), "/dev/"+s.name))
		t.Cleanup(func() { _ = os.Remove("/dev/" + s.name) })
	}
	return n
}

func (n *node) file(name string) string { return filepath.Join(n.sys, "block", name) }

// set writes a file of sysfs.
func (n *node) set(name, text string) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(n.file(name)), 0o700), os.WriteFile(n.file(name), []byte(text), 0o600)); err != nil {
		n.t.Error(err)
	}
}

func (n *node) get(name string) string { return layout{sys: n.sys}.read(name, "") }

// scan reads identity, size and cache mode, as Linux does. After a refusal Linux assumes that there is no cache.
func (n *node) scan(s *session) {
	query := func(cdb ...byte) []byte {
		data := make([]byte, 255)
		for range attentions {
			r := s.execute(command{cdb: cdb, data: data})
			if r.status != statusCheck || r.sense[2] != senseAttention {
				break
			}
		}
		return data
	}
	n.set(s.name+"/device/vpd_pg83", string(query(opInquiry, 1, 0x83, 0, 255, 0)))
	capacity := query(opCapacity, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0)
	n.set(s.name+"/size", strconv.FormatUint((big.Uint64(capacity)+1)*uint64(big.Uint32(capacity[8:]))/512, 10))
	const noDescriptors, cachingPage, cacheEnabled = 0x08, 0x08, 0x04
	mode := "write through"
	if query(opModeSense, noDescriptors, cachingPage, 0, 255, 0)[6]&cacheEnabled != 0 {
		mode = "write back"
	}
	n.set(s.name+"/queue/write_cache", mode)
}

// stub replaces a program by a script, in which $SYS is the node's /sys/block.
func (n *node) stub(program, script string) {
	dir := n.t.TempDir()
	must(n.t, os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\nSYS="+n.file("")+"\n"+script+"\n"), 0o700))
	n.t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// addMultipath lays the device dm-0 over the paths. Its multipathd resizes only if all paths have one size.
func (n *node) addMultipath() {
	n.set("dm-0/dm/uuid", "mpath-1")
	n.set("dm-0/dm/name", "mpatha")
	for _, file := range []string{"size", "queue/write_cache"} {
		n.set("dm-0/"+file, n.get(n.paths[0].name+"/"+file))
	}
	for _, s := range n.paths {
		n.set("dm-0/slaves/"+s.name, "")
		n.set(s.name+"/holders/dm-0", "")
	}
	n.stub("multipathd", `cd $SYS
all() { for path in $(ls dm-0/slaves); do cat $path/$1; echo; done | sort -u; }
case $1 in
del) rm dm-0/slaves/$3 $3/holders/dm-0 ;;
add) [ $(cat $3/size) = $(cat dm-0/size) ] && touch dm-0/slaves/$3 $3/holders/dm-0 ;;
resize) [ $(all size | wc -l) = 1 ] && all size >dm-0/size ;;
reload) all queue/write_cache | head -1 >dm-0/queue/write_cache ;;
esac`)
}

// addDeviceMapper makes dmsetup create, suspend and resume the device dm-1, which inherits its cache mode.
func (n *node) addDeviceMapper(base string) {
	n.stub("dmsetup", `cd $SYS
case $1 in
create)
	mkdir -p dm-1/dm dm-1/queue `+base+`/holders && touch `+base+`/holders/dm-1 && cp `+base+`/queue/write_cache dm-1/queue
	echo $2 | tee dm-1/dm/name >dm-1/dm/uuid; echo 0 >dm-1/dm/suspended ;;
suspend) echo 1 >dm-1/dm/suspended; echo >>suspensions ;;
resume) echo 0 >dm-1/dm/suspended ;;
esac`)
}
