//go:build lab

package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

// share is a folder of a share with permissions of its own, as CIFS has them: each file and folder is open
// to all, and chmod is refused.
type share struct{ fs.LoopbackNode }

// WrapChild implements fs.NodeWrapChilder.
func (n *share) WrapChild(context.Context, fs.InodeEmbedder) fs.InodeEmbedder {
	return &share{fs.LoopbackNode{RootData: n.RootData}}
}

func (n *share) Getattr(ctx context.Context, f fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	errno := n.LoopbackNode.Getattr(ctx, f, out)
	out.Mode |= 0o755
	return errno
}

func (n *share) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	if _, changes := in.GetMode(); changes {
		return syscall.EPERM
	}
	return n.LoopbackNode.Setattr(ctx, f, in, out)
}

// TestShareWithoutChmod: a share that refuses chmod gets encrypted backups, but no plain ones.
func TestShareWithoutChmod(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("this machine has no FUSE:", err)
	}
	data, mount := t.TempDir(), t.TempDir()
	root := &fs.LoopbackRoot{Path: data}
	root.RootNode = &share{fs.LoopbackNode{RootData: root}}
	server, err := fs.Mount(mount, root.RootNode, &fs.Options{MountOptions: fuse.MountOptions{DirectMount: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Unmount(); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(mount, 0o700); !errors.Is(err, os.ErrPermission) {
		t.Fatalf("the share accepts chmod: %v", err)
	}
	dir, err := Prepare(filepath.Join(mount, "keepone"), newKey(t))
	if err != nil {
		t.Fatal(Explain(mount, err))
	}
	unlock, err := dir.Lock(t.Context(), "one")
	if err != nil {
		t.Fatal(Explain(mount, err))
	}
	defer unlock()
	_, err = dir.Write(t.Context(), Backup{Service: "one", Number: 1, Time: time.Unix(0, 0), Snapshot: "keepone.backup"}, func(_ context.Context, w io.Writer) error {
		_, err := w.Write(diffOf("", "keepone.backup", 8))
		return err
	}, func(Progress) {})
	if err != nil {
		t.Error(Explain(mount, err))
	}

	plain, err := Prepare(filepath.Join(mount, "plain"), "")
	if err != nil {
		t.Fatal(Explain(mount, err))
	}
	if _, _, err := (&target{Directory: plain, t: t}).backUp(DefaultPolicy); !errors.Is(err, ErrExposed) {
		t.Errorf("a plain backup that everyone can read: %v", err)
	}
}
