package console

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// readText reads a document from a file, or from standard input if path is "-".
func (c *Console) readText(path string) (string, error) {
	in := c.In
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return "", fmt.Errorf("read cluster document: %w", err)
		}
		defer file.Close()
		in = file
	}
	pki.Conceal() // the document may have plain-text passwords
	text, err := config.ReadText(path, in)
	return text, AsInvalidDocument(err)
}

// invalidDocumentError refuses a document. It is printed with a line for each problem.
type invalidDocumentError struct{ config.Problems }

func (invalidDocumentError) Is(target error) bool { return target == ErrRefused }

// AsInvalidDocument turns the problems of a document into a refusal. It returns other errors
// unchanged.
func AsInvalidDocument(err error) error {
	var problems config.Problems
	if errors.As(err, &problems) {
		return invalidDocumentError{problems}
	}
	return err
}

// ReadDocument returns the text and the content of a cluster document in a file, or in standard
// input if path is "-". It refuses a document with problems.
func (c *Console) ReadDocument(path string) (string, core.Spec, error) {
	text, err := c.readText(path)
	if err != nil {
		return "", core.Spec{}, err
	}
	spec, err := config.Parse(text, config.Options{File: path, UserInput: true})
	if err != nil {
		return "", core.Spec{}, AsInvalidDocument(err)
	}
	return text, spec, nil
}

// ReadNewDocument reads and checks a document for this cluster. Problems that the current document
// also has are printed, but do not prevent other changes. A cluster that is being built has two
// nodes for a while.
func (c *Console) ReadNewDocument(ctx context.Context, path string) (string, core.Spec, error) {
	text, err := c.readText(path)
	if err != nil {
		return "", core.Spec{}, err
	}
	spec, err := config.Parse(text, config.Options{File: path, UserInput: true})
	if err == nil {
		return text, spec, nil
	}
	var current core.Document
	if queryErr := c.Query(ctx, api.MethodConfig, struct{}{}, &current); queryErr != nil {
		return "", core.Spec{}, AsInvalidDocument(err)
	}
	spec, known, err := config.ParseChange(text, current.Text, config.Options{File: path})
	if err != nil {
		return "", core.Spec{}, AsInvalidDocument(err)
	}
	c.Notice("The current cluster document has these problems too. They do not prevent other changes:")
	for _, problem := range known {
		c.Notice("  %v", problem)
	}
	return text, spec, nil
}

// DocumentOrPresent returns the cluster document of a file, or the current one if file is empty.
func (c *Console) DocumentOrPresent(ctx context.Context, file string) (core.Spec, error) {
	if file != "" {
		_, spec, err := c.ReadNewDocument(ctx, file)
		return spec, err
	}
	var current core.Document
	if err := c.Query(ctx, api.MethodConfig, struct{}{}, &current); err != nil {
		return core.Spec{}, err
	}
	return config.Parse(current.Text, config.Options{File: "cluster document", Sealed: true, Growing: true})
}

// HasPlainPassword reports whether a document has a password in plain text.
func HasPlainPassword(text string) bool {
	found := false
	_, _ = config.SealPasswords(text, func(string) (string, error) {
		found = true
		return "", nil
	})
	return found
}

// SealFile replaces the plain-text passwords in the file that a document came from. The cluster already
// has the document, so a failure is printed and does not fail the command.
func (c *Console) SealFile(path, was, sealed string) {
	if path == "" || path == "-" || !HasPlainPassword(was) {
		return
	}
	if err := replaceFile(path, was, sealed); err != nil {
		c.Notice("%s still contains plain-text passwords, because it could not be changed: %v. Remove it. "+
			"`keepone config show --document` prints the document with sealed passwords.", path, err)
		return
	}
	c.Printf("The passwords in %s are now sealed too.\n", path)
}

// replaceFile replaces a file in one step and keeps its owner and mode. It fails if the file
// does not contain the text was any more.
func replaceFile(path, was, text string) (err error) {
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	content, err := config.ReadText(path, file)
	err = errors.Join(err, file.Close())
	if err != nil || content != was {
		return errors.Join(errors.New("it was changed by another program"), err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(path, []byte(text), info.Mode().Perm()); err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		return os.Chown(path, int(owner.Uid), int(owner.Gid))
	}
	return nil
}
