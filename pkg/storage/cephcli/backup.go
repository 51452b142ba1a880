package cephcli

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// RBD runs `rbd` for as long as Ceph needs, and returns what it printed.
func (c Client) RBD(ctx context.Context, args ...string) ([]byte, error) {
	var out bytes.Buffer
	err := c.stream(ctx, nil, &out, args...)
	return out.Bytes(), err
}

func (c Client) stream(ctx context.Context, in io.Reader, out io.Writer, args ...string) error {
	if err := cephconf.CheckFiles(c.Conf, c.Keyring, c.User); err != nil { // else the program aborts
		return fmt.Errorf("%w: %w", ErrDenied, err)
	}
	return explain(program.Stream(ctx, in, out, append(append([]string{"rbd"}, c.connection(ctx)...), args...)...))
}

// Snapshots returns the names of an image's snapshots.
func (c Client) Snapshots(ctx context.Context, image string) ([]string, error) {
	out, err := c.run(ctx, "rbd", "snap", "ls", "--format", "json", image)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots of image %s: %w", image, err)
	}
	return parseSnapshots(out)
}

func parseSnapshots(data []byte) ([]string, error) {
	var found []struct{ Name string }
	if err := ceph.Unmarshal(data, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of snapshots: %w", err)
	}
	names := make([]string, 0, len(found))
	for _, s := range found {
		names = append(names, s.Name)
	}
	return names, nil
}

// Metadata returns an image's metadata.
func (c Client) Metadata(ctx context.Context, image string) (map[string]string, error) {
	out, err := c.run(ctx, "rbd", "image-meta", "list", "--format", "json", image)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of image %s: %w", image, err)
	}
	return parseMetadata(out)
}

func parseMetadata(data []byte) (map[string]string, error) {
	found := map[string]string{}
	if len(bytes.TrimSpace(data)) == 0 { // there is none
		return found, nil
	}
	if err := ceph.Unmarshal(data, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of metadata: %w", err)
	}
	return found, nil
}

// ExportDiff writes what changed between two snapshots of an image, in the format of `rbd
// export-diff`. Without `from` it writes the whole image.
func (c Client) ExportDiff(ctx context.Context, image, from, to string, out io.Writer) error {
	args := []string{"export-diff", "--no-progress"}
	if from != "" {
		args = append(args, "--from-snap", from)
	}
	if err := c.stream(ctx, nil, out, append(args, image+"@"+to, "-")...); err != nil {
		return fmt.Errorf("export image %s: %w", image, err)
	}
	return nil
}

// ImportDiff applies a file of `rbd export-diff` to an image, and takes the snapshot to which it leads.
func (c Client) ImportDiff(ctx context.Context, image string, in io.Reader) error {
	if err := c.stream(ctx, in, io.Discard, "import-diff", "--no-progress", "-", image); err != nil {
		return fmt.Errorf("import into image %s: %w", image, err)
	}
	return nil
}
