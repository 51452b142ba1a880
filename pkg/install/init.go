package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/machine"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// InitOptions are the options of `keepone init`.
type InitOptions struct {
	Node     NodeOptions
	Document string // file with the cluster document
	Cluster  string // name of a cluster of this node only, without Document
	Answers  string // file with the answers, without Document and Cluster

	PrepareBackups PrepareBackups
}

// Init creates a cluster with this node as its first member. From answers it also prepares the
// machine and Ceph, and starts keepone. From a document or a cluster's name it only writes files.
func Init(ctx context.Context, c *console.Console, o InitOptions) error {
	canGetAnswers := o.Answers != "" || c.IsTerminal()
	if o.Document == "" && o.Cluster == "" && canGetAnswers {
		if _, _, err := o.Node.load(c.NodeFile, true); err != nil && isFile(c.NodeFile) { // the node file has another name or other links
			return err
		}
		return initFromAnswers(ctx, c, o)
	}
	if o.Answers != "" {
		return console.WrongUsage(errors.New("--answers can't be used with --config or --cluster"))
	}
	node, created, err := o.Node.load(c.NodeFile, o.Document != "")
	if err != nil {
		return err
	}
	text, links, err := firstDocument(ctx, c, node, o.Document, o.Cluster)
	if err != nil {
		return err
	}
	if created || o.Document != "" {
		local, err := machine.LocalAddresses()
		if err != nil {
			return err
		}
		if err := resolveLinks(&node, links, local); err != nil {
			return err
		}
	}
	sealed, err := createCluster(ctx, c, node, created, text)
	if err == nil {
		c.Printf("Done: %s is the first member of a new cluster. Start it: %s\n", node.Name, StartCommand)
		c.SealFile(o.Document, text, sealed)
	}
	return err
}

// firstDocument returns the document of a new cluster, and this node's links in it. Without a file
// the document has this node only.
func firstDocument(ctx context.Context, c *console.Console, node config.NodeFile, path, cluster string) (string, []netip.Addr, error) {
	if path == "" && cluster == "" {
		return "", nil, console.WrongUsage(errors.New("give --config FILE, or --cluster NAME for a cluster of this node only, or --answers FILE. On a terminal, keepone init is interactive"))
	}
	if path != "" {
		text, spec, err := CheckDocument(ctx, c, path)
		switch own := spec.Node(node.Name); {
		case err != nil:
			return "", nil, err
		case own == nil:
			return "", nil, fmt.Errorf("%w: %s does not name this node, %s: add its [[node]]", console.ErrRefused, path, node.Name)
		case spec.UsesWatchdogProof():
			return "", nil, fmt.Errorf("%w: %s has a fencing policy that needs watchdogs, and no watchdog is armed yet. Leave the policy out, "+
				"and add it with `keepone config apply` once `keepone status` shows the watchdogs", console.ErrRefused, path)
		default:
			return text, own.Links, nil
		}
	}
	links := make([]string, len(node.Links))
	for i, link := range node.Links {
		links[i] = fmt.Sprintf("%q", link)
	}
	text := fmt.Sprintf("cluster = %q\npower_on = true\n\n[[node]]\nname = %q\nlinks = [%s]\n", cluster, node.Name, strings.Join(links, ", "))
	if _, err := config.Parse(text, config.Options{File: "cluster document"}); err != nil {
		return "", nil, console.WrongUsage(err)
	}
	return text, node.Links, nil
}

// createCluster writes the identity, the document and, if created is set, the node file. It returns
// the document with sealed passwords. After a failure it removes what it wrote, so that init can be
// repeated.
func createCluster(ctx context.Context, c *console.Console, node config.NodeFile, created bool, text string) (sealed string, err error) {
	id, err := pki.Init(node.DataDir, node.Name)
	if errors.Is(err, pki.ErrExists) {
		return "", alreadyMemberError(node)
	}
	if err != nil {
		return "", err
	}
	err = checkPortIsFree(ctx, node)
	if err == nil {
		sealed, err = config.SealPasswords(text, id.Seal)
	}
	if err == nil {
		if err = config.CheckSealed(sealed, id.Unseal); err != nil {
			err = fmt.Errorf("%w: %w", console.ErrRefused, err)
		}
	}
	if err == nil {
		err = writeNewFile(filepath.Join(node.DataDir, config.FirstDocumentFile), sealed, 0o600)
	}
	if err == nil && created {
		err = writeNodeFile(c.NodeFile, node)
	}
	if err != nil {
		return "", errors.Join(err, pki.Remove(node.DataDir), removeFirstDocument(node))
	}
	return sealed, nil
}

// CheckDocument returns the text and the content of a cluster document, if a new cluster could use
// it. It needs no cluster.
func CheckDocument(ctx context.Context, c *console.Console, path string) (string, core.Spec, error) {
	text, spec, err := c.ReadDocument(path)
	if err != nil {
		return "", core.Spec{}, err
	}
	return text, spec, checkTargets(ctx, c, path, spec)
}

// checkTargets refuses notification URLs that can't work. Sealed URLs were checked earlier. Without the rest of
// the package, the command line can't check URLs.
func checkTargets(ctx context.Context, c *console.Console, path string, spec core.Spec) error {
	for _, target := range spec.Notify {
		if strings.HasPrefix(target.URL, config.SealedPrefix) {
			continue
		}
		err := notify.InstalledProgram().Check(ctx, target.Name, target.URL)
		if errors.Is(err, notify.ErrNoProgram) {
			c.Notice("The URLs of [[notify]] are not checked, because keepone-notify is not installed here. `keepone config apply` checks them on a node.")
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w: %s: the url of [[notify]] %s: %w", console.ErrRefused, path, target.Name, err)
		}
	}
	return nil
}
