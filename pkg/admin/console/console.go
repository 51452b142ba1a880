// Package console provides what every keepone command needs: the standard streams, confirmations and
// secrets, calls of keeponed with their progress, the node file, files with a cluster document, and
// the errors that decide the exit code. It knows no command and does not parse arguments.
package console

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
)

// DefaultWidth is the width of a text, in columns, if no terminal reports its own.
const DefaultWidth = 80

// Console is an operator's terminal or script, and the node that it works on.
type Console struct {
	In     io.Reader
	Out    io.Writer
	Err    io.Writer
	Daemon Daemon
	Views  []status.Feature // what the features add to a status

	// The options of every command.
	NodeFile string // --node-file
	RunDir   string // --run-dir; empty: run_dir of the node file
	Yes      bool   // --yes

	errWidth    int       // columns of the terminal that shows errors, 0 if it is not a terminal
	errTerminal io.Writer // that terminal, or nil
}

// New returns a console with these standard streams, which calls keeponed on this node.
func New(in io.Reader, out, err io.Writer) *Console {
	c := &Console{In: in, Out: out, Err: terminal.Writer(err), errWidth: terminalWidth(err)}
	if c.errWidth > 0 {
		c.errTerminal = err
	}
	c.Daemon = localDaemon{c}
	return c
}

// NodeSettings returns the node file's settings. It returns the defaults if the file is missing or
// the caller may not read it, as members of the group keepone may not.
func (c *Console) NodeSettings() (config.NodeFile, error) {
	node, err := config.LoadNode(c.NodeFile)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		name, _ := os.Hostname() // only shown
		node, err = config.DefaultNode(), nil
		node.Name = core.NodeName(name)
	}
	if c.RunDir != "" {
		node.RunDir = c.RunDir
		return node, nil
	}
	return node, err
}

// NodeSettingsOrDefaults is NodeSettings for a stop, which must work with a damaged node file (I7).
// It reports the damage and uses defaults. The error is for a caller that finds no record in the
// run directory.
func (c *Console) NodeSettingsOrDefaults() (config.NodeFile, error) {
	node, readErr := c.NodeSettings()
	if readErr == nil {
		return node, nil
	}
	if node.RunDir == "" {
		node.RunDir = release.DefaultRunDir
	}
	c.RunDir = node.RunDir // report the damage once
	c.Notice("keepone: %v; using the records in %s", readErr, node.RunDir)
	return node, fmt.Errorf("%w: the node file can't be read, and %s has no records. If the run directory is elsewhere, specify it with --run-dir",
		ErrFailed, node.RunDir)
}

// InNoCluster reports whether the node is certainly not a cluster member: it has no identity, which init
// and join create.
func InNoCluster(node config.NodeFile) bool {
	_, err := os.Stat(filepath.Join(node.DataDir, "pki"))
	return errors.Is(err, fs.ErrNotExist)
}
