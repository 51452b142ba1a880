package oned

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

const (
	// readChunk is less than the output that Exec returns. oned.conf is larger than that.
	readChunk = 60 << 10
	// maxRead limits the size of a file that is read.
	maxRead = 16 * readChunk
)

// readScript prints one chunk of a file after a line that says whether the file exists.
const readScript = `[ -f "$1" ] || { echo none; exit; }
echo file
dd if="$1" bs="$2" skip="$3" count=1 2>/dev/null`

// Read returns the content of a file. It returns fs.ErrNotExist if that is not a regular file, or a link to one.
func (f Files) Read(ctx context.Context, name string) (string, error) {
	var text strings.Builder
	for n := 0; text.Len() < maxRead; n++ {
		output, err := f.run(ctx, User{}, readScript, nil, name, strconv.Itoa(readChunk), strconv.Itoa(n))
		if err != nil {
			return "", fmt.Errorf("read %s: %w", name, err)
		}
		if output == "none\n" {
			return "", fmt.Errorf("read %s: %w", name, fs.ErrNotExist)
		}
		chunk, isFile := strings.CutPrefix(output, "file\n")
		if !isFile {
			return "", fmt.Errorf("read %s: the container printed something else", name) // which may be a part of the file, with a password
		}
		text.WriteString(chunk)
		if len(chunk) < readChunk {
			return text.String(), nil
		}
	}
	return "", fmt.Errorf("read %s: it is larger than %d KiB", name, maxRead>>10)
}

// BackupSuffix ends the name under which Edit keeps the content that a file had before its first change.
const BackupSuffix = ".before-keepone"

// editScript is putScript for a file that an operator may edit at the same time.
const editScript = `set -e
path=$1 mode=$2 owner=$3 old=$4 sum=$5 backup=$6
new=$(mktemp "$path.XXXXXX")
trap 'rm -f "$new"' EXIT
dd of="$new" bs=65536 conv=fsync 2>/dev/null
set -- $(sha256sum <"$new")
[ "$1" = "$sum" ] || { echo "the file was written incompletely"; exit 1; }
[ "$(stat -c %u:%g "$new")" = "$owner" ] || chown "$owner" "$new"
chmod "$mode" "$new"
set -- $(sha256sum <"$path")
[ "$1" = "$old" ] || { echo "another program has just changed the file"; exit 1; }
[ -e "$backup" ] || ln "$path" "$backup"
mv -f "$new" "$path"`

// Edit replaces the content of a regular file in one step, and keeps its owner and mode. It fails if the file does not
// contain old.
func (f Files) Edit(ctx context.Context, name, old, text string) error {
	found, err := f.Look(ctx, name, path.Dir(name))
	if err != nil {
		return fmt.Errorf("change %s: %w", name, err)
	}
	file, dir := found[0], found[1]
	if file.Kind != KindFile || dir.Kind != KindDir {
		return fmt.Errorf("change %s: it is a symbolic link or behind one, so another tool may manage it", name)
	}
	// Root must not write to a directory of oneadmin, who could replace the temporary file by a link.
	as := User{UID: dir.User.UID, GID: file.User.GID}
	owner := fmt.Sprintf("%d:%d", file.User.UID, file.User.GID)
	_, err = f.run(ctx, as, editScript, strings.NewReader(text), name, file.Mode, owner, Sum([]byte(old)), Sum([]byte(text)), name+BackupSuffix)
	if err != nil {
		return fmt.Errorf("change %s: %w", name, err)
	}
	return nil
}
