package cephrotate

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/config"
)

func writeKeyring(path, user, key string) error {
	if err := atomicfile.Write(path, fmt.Appendf(nil, "[client.%s]\n\tkey = %s\n", user, key), 0o600); err != nil {
		return fmt.Errorf("write keyring: %w", err)
	}
	return nil
}

// editedNodeFile returns the text of the node file with another user, and the path of the file without symbolic links.
func editedNodeFile(path, user, keyring string) (text, target string, err error) {
	if target, err = filepath.EvalSymlinks(path); err != nil {
		return "", "", fmt.Errorf("read node file: %w", err)
	}
	file, err := os.Open(target)
	if err != nil {
		return "", "", fmt.Errorf("read node file: %w", err)
	}
	defer file.Close()
	if text, err = config.ReadText(path, file); err != nil {
		return "", "", err
	}
	text, err = config.WithCephUser(text, path, user, keyring)
	return text, target, err
}

// saveNodeFile writes a user into the node file, which keeps its owner and its permissions.
func saveNodeFile(path, user, keyring string) error {
	text, target, err := editedNodeFile(path, user, keyring)
	if err != nil {
		return err
	}
	info, err := os.Stat(target)
	if err != nil {
		return fmt.Errorf("read node file: %w", err)
	}
	if err := atomicfile.Write(target, []byte(text), info.Mode().Perm()); err != nil {
		return fmt.Errorf("write node file: %w", err)
	}
	if owner, known := info.Sys().(*syscall.Stat_t); known {
		if err := os.Chown(target, int(owner.Uid), int(owner.Gid)); err != nil {
			return fmt.Errorf("write node file: %w", err)
		}
	}
	return nil
}

// checkFiles returns an error if a switch could not write the keyring or the node file. It changes nothing.
func checkFiles(nodeFile, user, keyring string) error {
	_, target, err := editedNodeFile(nodeFile, user, keyring)
	if err != nil {
		return err
	}
	for _, path := range []string{target, keyring} {
		if err := unix.Access(filepath.Dir(path), unix.W_OK); err != nil {
			return fmt.Errorf("can't write %s: %w", path, err)
		}
	}
	return nil
}
