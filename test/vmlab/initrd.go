package vmlab

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// early lists the modules that a guest needs before it can mount its root file system.
var early = []string{"virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4", "bridge"}

// boot copies the kernel from the root file system and makes the initrd.
func (b *builder) boot(ctx context.Context, root string, im image) error {
	kernels, _ := filepath.Glob(filepath.Join(root, "boot/vmlinuz-*"))
	if len(kernels) != 1 {
		return fmt.Errorf("find kernel: %d in the image, not one", len(kernels))
	}
	release := strings.TrimPrefix(filepath.Base(kernels[0]), "vmlinuz-")
	if _, err := lab.RunTool(ctx, "cp", kernels[0], im.Kernel); err != nil {
		return err
	}
	modules := filepath.Join(root, "lib/modules", release)
	deps, err := os.ReadFile(filepath.Join(modules, "modules.dep"))
	if err != nil {
		return fmt.Errorf("read module dependencies: %w", err)
	}
	builtin, err := os.ReadFile(filepath.Join(modules, "modules.builtin"))
	if err != nil {
		return fmt.Errorf("read built-in modules: %w", err)
	}
	files, err := closure(string(deps), string(builtin), early)
	if err != nil {
		return err
	}
	return writeInitrd(ctx, im.Initrd, root, modules, files)
}

// moduleName returns the name of a module's file: fs/ext4/ext4.ko, or from Debian 13 ext4.ko.xz.
func moduleName(file string) string {
	name, _, _ := strings.Cut(filepath.Base(strings.TrimSpace(file)), ".ko")
	return strings.ReplaceAll(name, "-", "_")
}

// readModule returns a module without compression, as insmod needs it.
func readModule(ctx context.Context, path string) ([]byte, error) {
	if !strings.HasSuffix(path, ".xz") {
		return os.ReadFile(path)
	}
	out, err := exec.CommandContext(ctx, "xz", "--decompress", "--stdout", path).Output()
	if err != nil {
		return nil, fmt.Errorf("decompress %s: %w", path, err)
	}
	return out, nil
}

// closure returns the files of the modules and of their dependencies, in load order
// (modules.dep(5)). Modules that are built into the kernel have no file.
func closure(deps, builtin string, names []string) ([]string, error) {
	needless := map[string]bool{}
	for file := range strings.Lines(builtin) {
		needless[moduleName(file)] = true
	}
	needs := map[string][]string{}
	path := map[string]string{}
	for line := range strings.Lines(deps) {
		file, rest, _ := strings.Cut(line, ":")
		needs[file] = strings.Fields(rest)
		path[moduleName(file)] = file
	}
	var ordered []string
	add := func(file string) {
		if !slices.Contains(ordered, file) {
			ordered = append(ordered, file)
		}
	}
	for _, name := range names {
		if needless[name] {
			continue
		}
		file, known := path[name]
		if !known {
			return nil, fmt.Errorf("find module %s: the kernel has none", name)
		}
		for _, need := range slices.Backward(needs[file]) { // dependencies are listed in reverse load order
			add(need)
		}
		add(file)
	}
	return ordered, nil
}

func writeInitrd(ctx context.Context, path, root, modules string, files []string) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("make initrd: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	packed, err := gzip.NewWriterLevel(f, gzip.BestSpeed)
	if err != nil {
		return fmt.Errorf("make initrd: %w", err)
	}
	buffered := bufio.NewWriter(packed)
	c := &cpio{w: buffered}
	for _, dir := range []string{"bin", "modules", "proc", "sys", "dev", "new"} {
		c.entry(dir, 0o40755, nil)
	}
	c.entry("init", 0o100755, []byte(vmFile("init")))
	c.copy("bin/busybox", filepath.Join(root, "bin/busybox"))
	for i, file := range files {
		text, err := readModule(ctx, filepath.Join(modules, file))
		if err != nil {
			return fmt.Errorf("make initrd: %w", err)
		}
		c.entry(fmt.Sprintf("modules/%02d-%s.ko", i, moduleName(file)), 0o100755, text)
	}
	c.entry("TRAILER!!!", 0, nil)
	if err := errors.Join(c.err, buffered.Flush(), packed.Close()); err != nil {
		return fmt.Errorf("make initrd: %w", err)
	}
	return nil
}

// cpio writes the kernel's archive format, newc (initramfs buffer format). It keeps the first
// error.
type cpio struct {
	w    io.Writer
	next int
	err  error
}

func (c *cpio) copy(name, from string) {
	text, err := os.ReadFile(from)
	if err != nil && c.err == nil {
		c.err = err
	}
	c.entry(name, 0o100755, text)
}

func (c *cpio) entry(name string, mode int, text []byte) {
	c.next++
	header := "070701"
	for _, field := range []int{c.next, mode, 0, 0, 1, 0, len(text), 0, 0, 0, 0, len(name) + 1, 0} {
		header += fmt.Sprintf("%08X", field)
	}
	head := header + name + "\x00"
	c.write([]byte(head + strings.Repeat("\x00", (4-len(head)%4)%4)))
	c.write(text)
	c.write(make([]byte, (4-len(text)%4)%4))
}

func (c *cpio) write(p []byte) {
	if c.err == nil {
		_, c.err = c.w.Write(p)
	}
}
