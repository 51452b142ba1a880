package blockfs

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// recordingDevice notes which ranges are read.
type recordingDevice struct {
	*bytes.Reader
	reads []extent
}

func (d *recordingDevice) ReadAt(p []byte, offset int64) (int, error) {
	d.reads = append(d.reads, extent{offset, int64(len(p))})
	return d.Reader.ReadAt(p, offset)
}

func readsOf(image []byte) []extent {
	device := &recordingDevice{Reader: bytes.NewReader(image)}
	readJournal(device)
	return device.reads
}

func debugfs(t *testing.T, image, commands string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "debugfs", "-w", "-f", "-", image)
	cmd.Stdin = strings.NewReader(commands)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("debugfs: %v: %s", err, out)
	}
	return string(out)
}

// withTransactions returns an ext4 whose journal of 16 MiB has transactions of 100 blocks, and the offset of its last commit.
func withTransactions(t *testing.T, count int) (image []byte, lastCommit int64) {
	t.Helper()
	if _, err := exec.LookPath("debugfs"); err != nil {
		t.Skip("it needs e2fsprogs")
	}
	path := filepath.Join(t.TempDir(), "image")
	format := exec.CommandContext(t.Context(), "mkfs.ext4", "-q", "-b", "4096", "-J", "size=16", "-O", ext4Features, path, "48M")
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("mkfs.ext4: %v: %s", err, out)
	}
	if count > 0 {
		transaction := "journal_open\njournal_write -b 10000-10099 /dev/zero\njournal_close\n"
		log := debugfs(t, path, strings.Repeat(transaction, count)+"logdump\n")
		commits := regexp.MustCompile(`\(commit block\) at block (\d+)`).FindAllStringSubmatch(log, -1)
		if len(commits) != count {
			t.Fatalf("the journal has %d commits: %s", len(commits), log)
		}
		words := strings.Fields(debugfs(t, path, fmt.Sprintf("bmap <8> %s\n", commits[count-1][1])))
		block, err := strconv.ParseInt(words[len(words)-1], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		lastCommit = block * 4096
	}
	image, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return image, lastCommit
}

func TestJournalIsReadUpToItsLastTransaction(t *testing.T) {
	image, lastCommit := withTransactions(t, 12) // almost 5 MiB
	reads := readsOf(image)
	i := slices.IndexFunc(reads, func(r extent) bool { return r.offset <= lastCommit && lastCommit < r.offset+r.length })
	if i < 0 || len(reads) != i+1+chunksBetweenHeaders {
		t.Errorf("the last commit is at %d, and the reads are %v", lastCommit, reads)
	}
}

func TestEmptyJournalIsNotRead(t *testing.T) {
	image, _ := withTransactions(t, 0)
	if reads := readsOf(image); len(reads) != 2 { // the two superblocks
		t.Errorf("the reads are %v", reads)
	}
}

func TestDamagedSuperblockEndsTheReadingOfTheJournal(t *testing.T) {
	image, _ := withTransactions(t, 1)
	random := rand.New(rand.NewPCG(1, 2))
	for _, at := range []int{1024 + 0x18, 1024 + 0x10c, 1024 + 0x118} { // the block size, the extents' header, the first extent
		for range 100 {
			i := at + random.IntN(12)
			intact := image[i]
			image[i] = byte(random.UintN(256))
			if reads := readsOf(image); len(reads) > 8 {
				t.Errorf("with %d at %d the reads are %v", image[i], i, reads)
			}
			image[i] = intact
		}
	}
}

func TestJournalIsARing(t *testing.T) {
	const m = journalChunk
	got := chunksFrom([]extent{{10 * m, 2 * m}, {20 * m, m + 4096}}, m+4096)
	if want := []extent{{11 * m, m}, {20 * m, m}, {21 * m, 4096}, {10 * m, m}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
