package oned

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// User is a user in the front-end's container.
type User struct{ UID, GID int }

// Exec runs a command in the front-end's container. It returns the exit code and the beginning of the
// output. An error means that the command did not run to its end.
type Exec func(ctx context.Context, as User, argv []string, in io.Reader) (code int, output string, err error)

// Files reads and changes files of the front-end by commands in its container. A command can't reach
// outside of the container, whatever its root user does with the files meanwhile.
type Files struct{ Exec Exec }

// Kind of a file.
type Kind string

// Kinds of files that matter to keepone.
const (
	KindNone   Kind = "none"
	KindFile   Kind = "file"
	KindDir    Kind = "dir"
	KindSocket Kind = "socket"
	KindOther  Kind = "other" // also a symbolic link
)

// File is what is known of a path.
type File struct {
	Kind Kind
	Mode string // octal, such as "755"
	User User   // the owner
	Sum  string // SHA-256 of a regular file
}

// Sum returns the SHA-256 of a text as in File.Sum.
func Sum(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

const lookScript = `for f; do
	if [ -L "$f" ]; then echo other 0 0 0
	elif [ -f "$f" ]; then echo file $(stat -c '%a %u %g' "$f") $(sha256sum <"$f")
	elif [ -d "$f" ]; then echo dir $(stat -c '%a %u %g' "$f")
	elif [ -S "$f" ]; then echo socket $(stat -c '%a %u %g' "$f")
	elif [ -e "$f" ]; then echo other 0 0 0
	else echo none 0 0 0
	fi
done`

// Look returns what is known of each path.
func (f Files) Look(ctx context.Context, paths ...string) ([]File, error) {
	output, err := f.run(ctx, User{}, lookScript, nil, paths...)
	if err != nil {
		return nil, err
	}
	found, err := parseFiles(output)
	if err == nil && len(found) != len(paths) {
		err = fmt.Errorf("%d of %d lines", len(found), len(paths))
	}
	if err != nil {
		return nil, fmt.Errorf("read files in the container: %w: %q", err, xmlrpc.Excerpt(output))
	}
	return found, nil
}

func parseFiles(output string) ([]File, error) {
	var all []File
	for line := range strings.Lines(output) {
		words := strings.Fields(line)
		if len(words) < 4 {
			return nil, errors.New("incomplete line")
		}
		file := File{Kind: Kind(words[0]), Mode: words[1]}
		var err, err2 error
		file.User.UID, err = strconv.Atoi(words[2])
		file.User.GID, err2 = strconv.Atoi(words[3])
		if err := errors.Join(err, err2); err != nil {
			return nil, err
		}
		if file.Kind == KindFile {
			if len(words) < 5 {
				return nil, errors.New("no checksum")
			}
			file.Sum = words[4]
		}
		all = append(all, file)
	}
	return all, nil
}

// putScript replaces a file in one step. mktemp and ln never follow a link that another user has left
// in the directory.
const putScript = `set -e
path=$1 mode=$2 sum=$3 backup=$4
new=$(mktemp "$path.XXXXXX")
trap 'rm -f "$new"' EXIT
dd of="$new" bs=65536 conv=fsync 2>/dev/null
set -- $(sha256sum <"$new")
[ "$1" = "$sum" ] || { echo "the file was written incompletely"; exit 1; }
chmod "$mode" "$new"
[ -z "$backup" ] || ln "$path" "$backup"
mv -f "$new" "$path"`

// Put writes a file as a user, in one step. With a backup, the present file gets that name first. The
// backup must not exist.
func (f Files) Put(ctx context.Context, as User, path, mode string, text []byte, backup string) error {
	_, err := f.run(ctx, as, putScript, bytes.NewReader(text), path, mode, Sum(text), backup)
	return err
}

// MakeDir creates a directory of root, with its parents.
func (f Files) MakeDir(ctx context.Context, path string) error {
	_, err := f.run(ctx, User{}, `umask 022 && mkdir -p "$1"`, nil, path)
	return err
}

// Move renames a file as a user, and replaces the one at to.
func (f Files) Move(ctx context.Context, as User, from, to string) error {
	_, err := f.run(ctx, as, `mv -f "$1" "$2"`, nil, from, to)
	return err
}

// Remove removes a file as a user.
func (f Files) Remove(ctx context.Context, as User, path string) error {
	_, err := f.run(ctx, as, `rm -f "$1"`, nil, path)
	return err
}

// RemoveDir removes a directory of root if it is empty.
func (f Files) RemoveDir(ctx context.Context, path string) error {
	_, err := f.run(ctx, User{}, `rmdir "$1" 2>/dev/null || [ -d "$1" ]`, nil, path)
	return err
}

// run runs a shell script in the container.
func (f Files) run(ctx context.Context, as User, script string, in io.Reader, args ...string) (string, error) {
	code, output, err := f.Exec(ctx, as, append([]string{"/bin/sh", "-c", script, "sh"}, args...), in)
	switch {
	case err != nil:
		return "", fmt.Errorf("run a command in the container: %w", err)
	case code != 0:
		return "", fmt.Errorf("a command in the container exited with code %d: %s", code, xmlrpc.Excerpt(output))
	}
	return output, nil
}
