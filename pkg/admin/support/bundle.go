package support

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Method returns one part of one node, on the local socket and between the nodes: Request → []byte.
const Method = "support-part"

// CallTimeout leaves a node the time to report the timeout of its part.
const CallTimeout = partTimeout + 5*time.Second

// Request names a part of a node.
type Request struct {
	Node core.NodeName
	Part string
}

// Bundle is the content of an archive.
type Bundle struct {
	Nodes   []string // whose parts it contains
	Missing []string // what it lacks, and why

	mu    sync.Mutex
	files map[string][]byte
}

// Collect reads the parts of all nodes that respond. If keeponed does not run, it reads those of this node by itself.
func Collect(ctx context.Context, c *console.Console) (*Bundle, error) {
	settings, _ := c.NodeSettingsOrDefaults() // a damaged node file may be what is reported
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	b := &Bundle{files: map[string][]byte{}}
	self := Node{Keepone: program, RunDir: settings.RunDir}
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		b.miss("the cluster document and the other nodes, so run the command on one of them too: %v", err)
		b.addNode(ctx, settings.Name, self.Read)
		return b, ctx.Err()
	}
	b.addDocument(ctx, c)
	var reading sync.WaitGroup
	for _, name := range snapshot.State.NodeNames() {
		reading.Go(func() {
			b.addNode(ctx, name, func(ctx context.Context, part string) (text []byte, err error) {
				ctx, cancel := context.WithTimeout(ctx, CallTimeout+time.Second)
				defer cancel()
				err = c.Daemon.Call(ctx, Method, Request{Node: name, Part: part}, nil, &text)
				return text, err
			})
		})
	}
	reading.Wait()
	slices.Sort(b.Nodes)
	slices.Sort(b.Missing)
	return b, ctx.Err()
}

func (b *Bundle) miss(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Missing = append(b.Missing, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
}

func (b *Bundle) addDocument(ctx context.Context, c *console.Console) {
	var document core.Document
	if err := c.Query(ctx, api.MethodConfig, struct{}{}, &document); err != nil {
		b.miss("the cluster document: %v", err)
		return
	}
	// The text itself is left out, because its comments may contain old passwords.
	spec, err := c.EffectiveSpec(ctx, document.Text)
	if err != nil {
		b.miss("the cluster document, which this version can't read")
		return
	}
	b.files["cluster.toml"] = fmt.Appendf(nil, "# Version %d.\n%s", document.Version, config.EffectiveDocument(spec))
}

// addNode stops at the first part that can't be requested, because each further one would take as long to fail.
func (b *Bundle) addNode(ctx context.Context, name core.NodeName, read func(context.Context, string) ([]byte, error)) {
	for i, p := range parts {
		text, err := read(ctx, p.name)
		switch {
		case err != nil && i == 0:
			b.miss("node %s: %v", name, err)
			return
		case err != nil:
			b.miss("node %s, from %s on: %v", name, p.name, err)
			return
		}
		b.mu.Lock()
		if i == 0 {
			b.Nodes = append(b.Nodes, string(name))
		}
		b.files[path.Join(string(name), p.name)] = text
		b.mu.Unlock()
	}
}

// Write writes a compressed tar archive, whose files are in one folder.
func (b *Bundle) Write(w io.Writer, folder string, now time.Time) error {
	files := maps.Clone(b.files)
	if len(b.Missing) > 0 {
		files["missing.txt"] = []byte(strings.Join(b.Missing, "\n") + "\n")
	}
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: path.Join(folder, name), Size: int64(len(files[name])), Mode: 0o600, ModTime: now}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
