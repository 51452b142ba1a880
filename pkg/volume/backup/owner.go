package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
)

// The backups of a service belong to the cluster and the volume of the newest one. A volume is identified by the UUID of
// its file system, which a restore, a rollback and a move to another pool preserve.

// ErrForeign is returned if the backups at a destination are those of another cluster or volume.
var ErrForeign = errors.New("its backups belong to another")

// CheckCluster returns ErrForeign if the backups belong to another cluster.
func (l List) CheckCluster(cluster string) error {
	for _, b := range slices.Backward(l) {
		if b.Cluster == cluster {
			return nil
		}
		if b.Cluster != "" {
			return fmt.Errorf("%w cluster, %s", ErrForeign, b.Cluster)
		}
	}
	return nil
}

// CheckVolume returns ErrForeign if the backups belong to another volume. If no manifest names one, it reads the
// beginning of the newest full backup.
func (l List) CheckVolume(ctx context.Context, from Source, volume string) error {
	owner, err := l.volume(ctx, from)
	if err == nil && owner != "" && owner != volume {
		return fmt.Errorf("%w volume, whose file system has the UUID %s instead of %s", ErrForeign, owner, volume)
	}
	return err
}

func (l List) volume(ctx context.Context, from Source) (string, error) {
	for _, b := range slices.Backward(l) {
		if b.Volume != "" {
			return b.Volume, nil
		}
	}
	for _, b := range slices.Backward(l) {
		if !b.Full() || b.Problem != "" {
			continue
		}
		file, err := from.Read(ctx, b)
		if err != nil {
			return "", err
		}
		volume, err := volumeOf(file)
		_ = file.Close() // it is not read to its end
		if !errors.Is(err, ErrDamaged) {
			return volume, err
		}
	}
	return "", nil
}

// Identify returns the identity of a volume. export writes the whole volume, and is canceled after its first blocks.
func Identify(ctx context.Context, export Export) (string, error) {
	diff := Pipe(ctx, export)
	defer func() { _ = diff.Close() }()
	return volumeOf(diff)
}

// The positions of the magic number and the UUID in the superblock of each file system.
const (
	xfsUUID     = 32
	extMagic    = 1024 + 0x38
	extUUID     = 1024 + 0x68
	uuidLength  = 16
	superblocks = 2048
)

// noFileSystem is the identity of a volume that has neither XFS nor ext4.
const noFileSystem = "none"

// volumeOf returns the UUID of the file system in the diff of a full backup.
func volumeOf(diff io.Reader) (string, error) {
	head := make([]byte, superblocks)
	for p, err := range changes(diff) {
		if err != nil {
			return "", err
		}
		if p.at < superblocks {
			copy(head[p.at:], p.data)
		}
		if p.end() >= superblocks {
			break
		}
	}
	switch {
	case bytes.HasPrefix(head, []byte("XFSB")):
		return formatUUID(head[xfsUUID:]), nil
	case bytes.HasPrefix(head[extMagic:], []byte{0x53, 0xef}):
		return formatUUID(head[extUUID:]), nil
	}
	return noFileSystem, nil
}

// formatUUID returns the UUID at the beginning of data as blkid prints it.
func formatUUID(data []byte) string {
	text := hex.EncodeToString(data[:uuidLength])
	return text[:8] + "-" + text[8:12] + "-" + text[12:16] + "-" + text[16:20] + "-" + text[20:]
}
