package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

const module = "github.com/keepone-ha/keepone"

const (
	// fromBuildCache reads the compiler's output, which the linters have already put in Go's build cache.
	fromBuildCache = packages.NeedName | packages.NeedImports | packages.NeedTypes
	// fromSource checks the types without the compiler. That is faster for code that nothing else builds.
	fromSource = fromBuildCache | packages.NeedDeps | packages.NeedSyntax
)

// folderOf returns the folder of a package in the checkout. ok is false for a package of another module.
func folderOf(importPath string) (folder string, ok bool) {
	return strings.CutPrefix(importPath, module+"/")
}

// load returns the public packages of the source tree in dir.
func (c comparison) load(dir string, mode packages.LoadMode) ([]*types.Package, error) {
	config := &packages.Config{Dir: dir, Mode: packages.NeedName, Env: append(os.Environ(), "CGO_ENABLED=0")}
	if c.cephTag != "" {
		config.Env = append(os.Environ(), "CGO_ENABLED=1")
		config.BuildFlags = []string{"-tags", c.cephTag}
	}
	listed, err := packages.Load(config, "./pkg/...")
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, p := range listed {
		folder, _ := folderOf(p.PkgPath)
		canCompile := c.cephTag != "" || !needsCgo(folder)
		if isPublic(folder) && canCompile {
			paths = append(paths, p.PkgPath)
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s has no public package of %s", dir, module)
	}

	config.Mode = mode
	loaded, err := packages.Load(config, paths...)
	if err != nil {
		return nil, err
	}
	var problems []error
	for p := range packages.Postorder(loaded) {
		for _, problem := range p.Errors {
			problems = append(problems, problem)
		}
	}
	var public []*types.Package
	for _, p := range loaded {
		public = append(public, p.Types)
	}
	return public, errors.Join(problems...)
}

// missingBaseline returns why the baseline can't be read, or "" if it can.
func (c comparison) missingBaseline() string {
	if _, err := os.Stat(filepath.Join(c.checkout, ".git")); err != nil {
		return "this is not a git checkout"
	}
	if err := command(c.checkout, "git", "cat-file", "-e", c.commit+"^{commit}"); err != nil {
		return fmt.Sprintf("git can't read commit %s. In a shallow clone, run `git fetch --unshallow` (%v)", c.commit, err)
	}
	return ""
}

// loadBaseline returns the public packages of the commit. It caches their types in build/apidiff.
func (c comparison) loadBaseline() ([]*types.Package, error) {
	cache := filepath.Join(c.checkout, "build", "apidiff", c.commit+"-"+runtime.Version()+c.cephTag)
	if data, err := os.ReadFile(cache); err == nil {
		if cached, err := decodeTypes(data); err == nil {
			return cached, nil
		}
		// The file is incomplete, or has the format of another version of the library: write it again.
	}

	dir, err := os.MkdirTemp("", "apidiff-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	archive := filepath.Join(dir, "source.tar")
	if err := command(c.checkout, "git", "archive", "--output", archive, c.commit); err != nil {
		return nil, err
	}
	if err := command(dir, "tar", "-xf", archive); err != nil {
		return nil, err
	}
	public, err := c.load(dir, fromSource)
	if err != nil {
		return nil, err
	}

	var data bytes.Buffer
	if err := gcexportdata.WriteBundle(&data, token.NewFileSet(), public); err != nil {
		return nil, fmt.Errorf("encode types: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(cache), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(cache, data.Bytes(), 0o644); err != nil {
		return nil, err
	}
	return decodeTypes(data.Bytes()) // so that the first run compares exactly what later runs do
}

func decodeTypes(data []byte) ([]*types.Package, error) {
	return gcexportdata.ReadBundle(bytes.NewReader(data), token.NewFileSet(), map[string]*types.Package{})
}

func command(dir string, argv ...string) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", argv[0], argv[1], err, bytes.TrimSpace(out))
	}
	return nil
}
