package script

import (
	"context"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{
		Name: "share", Help: "share SOURCE FOLDER MOUNTPOINT: on a node of a lab, serve a folder as a stand-in for a network file system",
		OnHost: serveShare, NoLab: true,
	})
}

// serveShare mounts a folder through FUSE until the program is killed. While the program is stopped, the mount is
// like a hard NFS mount whose server is away: requests wait, and the close of a file waits even in a killed process.
func serveShare(ctx context.Context, _ *lab.Host, args []string) error {
	if len(args) != 3 {
		return fmt.Errorf("%w: share SOURCE FOLDER MOUNTPOINT", lab.ErrUsage)
	}
	root, err := fs.NewLoopbackRoot(args[1])
	if err != nil {
		return fmt.Errorf("serve share: %w", err)
	}
	noCache := time.Duration(0) // other nodes change the folder too
	server, err := fs.Mount(args[2], root, &fs.Options{
		MountOptions: fuse.MountOptions{FsName: args[0], Name: "share", AllowOther: true, DirectMountStrict: true},
		EntryTimeout: &noCache, AttrTimeout: &noCache,
	})
	if err != nil {
		return fmt.Errorf("mount share: %w", err)
	}
	<-ctx.Done()
	return server.Unmount()
}
