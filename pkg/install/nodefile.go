package install

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// NodeOptions are the options from which init and join write a node file.
type NodeOptions struct {
	Name  string
	Links []string
}

// load returns the node file, or derives its settings from the options. created reports whether the file has yet
// to be written. With linksFollow the links may be missing, because the cluster document supplies them.
func (o NodeOptions) load(path string, linksFollow bool) (node config.NodeFile, created bool, err error) {
	node, err = config.LoadNode(path)
	isMissing := errors.Is(err, fs.ErrNotExist)
	lacksFlag := o.Name == "" || len(o.Links) == 0
	switch {
	case isMissing && !linksFollow && lacksFlag:
		return node, false, console.WrongUsage(fmt.Errorf("there is no node file %s yet: give --name and --link", path))
	case isMissing && o.Name == "":
		return node, false, console.WrongUsage(fmt.Errorf("there is no node file %s yet: give --name", path))
	case isMissing && len(o.Links) == 0:
		node = config.DefaultNode()
		node.Name = core.NodeName(o.Name)
		return node, true, nil
	case isMissing:
		text := fmt.Sprintf("name = %q\nlinks = [\"%s\"]\n", o.Name, strings.Join(o.Links, `", "`))
		node, err = config.ParseNode(text, "flags")
		if err != nil {
			return node, false, console.WrongUsage(err)
		}
		return node, true, nil
	case err != nil:
		return node, false, err
	case o.Name != "" && core.NodeName(o.Name) != node.Name:
		return node, false, fmt.Errorf("%w: %s contains the name %s for this node, not %s: correct or remove that file", console.ErrRefused, path, node.Name, o.Name)
	}
	for _, link := range o.Links {
		if addr, err := netip.ParseAddr(link); err != nil || !slices.Contains(node.Links, addr) {
			return node, false, fmt.Errorf("%w: %s lists the links %s for this node, without %s: correct or remove that file",
				console.ErrRefused, path, phrase.List(node.Links), link)
		}
	}
	return node, false, nil
}

// writeNodeFile never overwrites a file.
func writeNodeFile(path string, node config.NodeFile) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("write node file: %w", err)
	}
	return writeNewFile(path, node.Text(), 0o644)
}

// writeNewFile writes a file that must not exist yet, and returns once it is on disk.
func writeNewFile(path, text string, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = file.WriteString(text)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// resolveLinks gives a node without links those of the cluster document. It refuses links that
// differ from the document, and links that this machine does not have: the cluster would receive no
// heartbeat from this node.
func resolveLinks(node *config.NodeFile, document, local []netip.Addr) error {
	if len(node.Links) == 0 {
		node.Links = document
	}
	if !slices.Equal(node.Links, document) {
		return fmt.Errorf("%w: the cluster document lists the links %s for %s, but this node's settings list %s: correct the wrong one",
			console.ErrRefused, phrase.List(document), node.Name, phrase.List(node.Links))
	}
	missing := slices.DeleteFunc(slices.Clone(node.Links), func(link netip.Addr) bool { return slices.Contains(local, link.WithZone("")) })
	if len(missing) > 0 {
		return fmt.Errorf("%w: this machine does not have the address %s of %s. It has %s",
			console.ErrRefused, phrase.List(missing), node.Name, phrase.List(local))
	}
	return nil
}

// removeFirstDocument removes the document that a failed init left. With it, a node that joins a
// cluster later would create one of its own.
func removeFirstDocument(node config.NodeFile) error {
	err := os.Remove(filepath.Join(node.DataDir, config.FirstDocumentFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func alreadyMemberError(node config.NodeFile) error {
	return fmt.Errorf("%w: this node is already a member of a cluster (its identity is in %s). "+
		"To use it in another cluster, first run `keepone reset`", console.ErrRefused, filepath.Join(node.DataDir, "pki"))
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
