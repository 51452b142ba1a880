package script

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// secret is a value that may be only in certain places.
type secret struct {
	name, text string
	home       []string // parts of the allowed paths
}

// secrets returns all secrets of a cluster: those that operators entered, and those that it
// created.
func secrets(c *harness.Cluster) ([]secret, error) {
	all := []secret{{"the front-end's password", harness.FrontendPassword, nil}}
	for i, token := range c.Tokens {
		all = append(all, secret{fmt.Sprintf("join token %d", i+1), token, nil})
	}
	for _, n := range c.Nodes() { // a later password of a BMC contains its first one
		all = append(all, secret{"the password of " + n.Name + "'s BMC", n.BMC().Password, []string{c.Work + "/bmc/"}})
	}
	for _, file := range []struct{ name, path, mark, home string }{
		{"the Ceph key", lab.ClientKeyring, "key = ", "/etc/ceph/"},
		{"the key that opens the document", "/var/lib/keepone/pki/seal.key", "-----\n", "/pki/"},
	} {
		text, err := os.ReadFile(c.Node(1).Path(file.path))
		_, key, ok := strings.Cut(string(text), file.mark)
		key, _, _ = strings.Cut(key, "\n")
		if err != nil || !ok || len(key) < 20 {
			return nil, errors.Join(fmt.Errorf("%s is not in %s", file.name, file.path), err)
		}
		all = append(all, secret{file.name, key, []string{file.home, c.Work + "/ceph/"}})
	}
	return all, nil
}

// shown has what processes show to every user of the machine: arguments and environment.
type shown struct {
	mu    sync.Mutex
	texts map[string]string // by process
}

const planted = "planted-by-the-case"

// watchProcesses reads all processes of the lab until ctx ends, new ones several times, because an
// exec changes them.
func watchProcesses(ctx context.Context) *shown {
	const every, looks = 40 * time.Millisecond, 8
	s := &shown{texts: map[string]string{}}
	go func() { // ends with the case
		seen := map[string]int{}
		for ctx.Err() == nil {
			now := map[string]int{}
			dirs, _ := filepath.Glob("/proc/[0-9]*")
			for _, dir := range dirs {
				if now[dir] = seen[dir] + 1; now[dir] <= looks {
					s.read(dir)
				}
			}
			seen = now
			select {
			case <-ctx.Done():
			case <-time.After(every):
			}
		}
	}()
	return s
}

func (s *shown) read(dir string) {
	for _, file := range []string{"cmdline", "environ"} {
		text, _ := os.ReadFile(filepath.Join(dir, file)) // the process may have ended
		s.mu.Lock()
		if _, known := s.texts[string(text)]; !known && len(text) > 0 {
			name, _, _ := strings.Cut(string(text), "\x00")
			s.texts[string(text)] = fmt.Sprintf("%s/%s (%s)", dir, file, filepath.Base(name))
		}
		s.mu.Unlock()
	}
}

// search looks for the secrets in everything that processes showed, in every file of the lab
// including its log of all commands, and in the nodes' tmpfs. It returns the places, not the
// content.
func search(c *harness.Cluster, all []secret, processes *shown) (places int, found []string) {
	look := func(place string, text string) {
		places++
		for _, s := range all {
			if strings.Contains(text, s.text) && !slices.ContainsFunc(s.home, func(part string) bool { return strings.Contains(place, part) }) {
				found = append(found, fmt.Sprintf("%s is in %s", s.name, place))
			}
		}
	}
	processes.mu.Lock()
	for text, place := range processes.texts {
		if strings.Contains(text, planted) {
			place = planted + place
		}
		look(place, text)
	}
	processes.mu.Unlock()
	roots := []string{c.Work}
	for _, n := range c.Nodes() {
		for _, inside := range []string{"/run", "/tmp"} {
			if root, err := n.LivePath(inside); err == nil {
				roots = append(roots, root)
			}
		}
	}
	for _, root := range roots {
		eachFile(root, func(path string) {
			text, _ := os.ReadFile(path) // the file may be gone
			look(path, string(text))
		})
	}
	return places, found
}

// eachFile visits a folder's regular files, without what is mounted below it.
func eachFile(root string, do func(path string)) {
	device := func(info fs.FileInfo) uint64 {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			return stat.Dev
		}
		return 0
	}
	top, err := os.Stat(root + "/")
	if err != nil {
		return
	}
	_ = filepath.WalkDir(root+"/", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // the file is gone
		}
		switch info, err := entry.Info(); {
		case err != nil:
		case device(info) != device(top) && entry.IsDir():
			return fs.SkipDir
		case info.Mode().IsRegular():
			do(path)
		}
		return nil
	})
}

// noSecrets searches all that the case has left behind for its secrets. First it plants one in each
// kind of place, to prove that the search finds them.
func noSecrets(processes *shown) func(context.Context, *harness.Cluster) error {
	return func(ctx context.Context, c *harness.Cluster) error {
		all, err := secrets(c)
		if err != nil {
			return err
		}
		for _, args := range [][]string{{"config", "show"}, {"config", "show", "--document"}, {"fence", "list", "-o", "json"}, {"history", "--all"}} {
			if _, err := c.Keepone(ctx, c.AnyUp(), args...); err != nil {
				return err
			}
		}
		// The search below reads all files in the nodes' /tmp.
		bundle := "cd /tmp && " + c.Program() + " support-bundle bundle.tar.gz && tar -xzf bundle.tar.gz && test -s keepone-support-*/cluster.toml"
		if _, err := harness.Sh(ctx, c.AnyUp(), bundle); err != nil {
			return fmt.Errorf("unpack a support bundle: %w", err)
		}
		for _, n := range c.Nodes() { // the container of the operator's own service has the password
			if err := os.Remove(n.Path(harness.FrontendTar)); err != nil && !os.IsNotExist(err) {
				return fmt.Errorf("remove the front-end's tarball: %w", err)
			}
		}
		if err := seesPlanted(ctx, c, all, processes); err != nil {
			return err
		}
		places, found := search(c, all, processes)
		found = slices.DeleteFunc(found, func(place string) bool { return strings.Contains(place, planted) })
		c.Printf("secrets: places=%d found=%d", places, len(found))
		if len(found) > 0 {
			return errors.New(strings.Join(found, "; "))
		}
		return nil
	}
}

// seesPlanted checks that the search finds a secret in a file, on a node's tmpfs, in arguments and
// in an environment.
func seesPlanted(ctx context.Context, c *harness.Cluster, all []secret, processes *shown) error {
	n, text := c.AnyUp(), all[len(all)-1].text
	file, inside := n.Path("/var/log/"+planted), "/run/"+planted
	live, err := n.LivePath(inside)
	if err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(file, []byte("x"+text), 0o600), os.WriteFile(live, []byte(text+"x"), 0o600)); err != nil {
		return fmt.Errorf("plant a secret: %w", err)
	}
	defer func() { _ = errors.Join(os.Remove(file), os.Remove(live)) }()
	if _, err := n.Exec(ctx, "sh", "-c", "sleep 0.3; : "+planted, text); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "env", "X="+text, "Y="+planted, "sleep", "0.3"); err != nil {
		return err
	}
	_, found := search(c, all, processes)
	for _, place := range []string{file, inside, "cmdline", "environ"} {
		if !slices.ContainsFunc(found, func(f string) bool { return strings.Contains(f, planted) && strings.Contains(f, place) }) {
			return fmt.Errorf("the search for secrets misses the one in %s: it found %v", place, found)
		}
	}
	return nil
}

// newPassword changes the password of a BMC, there and in the document. Running daemons use it at
// once.
func newPassword(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(2)
	seat := c.AnyUp(n)
	before := seat.PID(ctx, lab.Daemon)
	if err := n.BMC().WrongPassword(ctx); err != nil {
		return err
	}
	out, err := seat.ExecInput(ctx, "not-"+n.BMC().Password+"\n", c.Program(), "secret", "set", n.Name)
	c.Logf("%s: keepone secret set %s → %s", seat.Name, n.Name, strings.TrimSpace(out))
	if err := errors.Join(err, harness.Contains("secret set", out, []string{"Done: the cluster document is version 3."})); err != nil {
		return err
	}
	if err := c.Says(ctx, seat, []string{"fence", "check"}, "Every node that may run a service can be fenced."); err != nil {
		return err
	}
	if now := seat.PID(ctx, lab.Daemon); now != before {
		return fmt.Errorf("the daemon of %s is another one: %d, before %d", seat.Name, now, before)
	}
	return refusedLogin(ctx, c)
}

// refusedLogin puts a wrong password for the front-end into the document. keepone then uses the login from the
// container, so the probe passes and nothing is restarted.
func refusedLogin(ctx context.Context, c *harness.Cluster) error {
	seat := c.AnyUp()
	holder, epoch, err := c.Holder(ctx, seat)
	if err != nil {
		return err
	}
	for _, password := range []string{"not-" + harness.FrontendPassword, harness.FrontendPassword} {
		out, err := seat.ExecInput(ctx, password+"\n", c.Program(), "secret", "set", "--service", harness.Service)
		if err := errors.Join(err, harness.Contains("secret set", out, []string{"The next probe uses the new password."}), harness.Pass(ctx, 3*time.Second)); err != nil {
			return err
		}
		status, _ := c.Keepone(ctx, seat, "status") // its exit code also reports other problems
		if !strings.Contains(status, "running") || strings.Contains(status, "probe/"+harness.Service) {
			return fmt.Errorf("the probe fails, although the container's login works:\n%s", status)
		}
	}
	events, err := c.History(ctx, seat)
	for _, e := range events {
		if e.Kind == "failed" {
			err = errors.Join(err, fmt.Errorf("a refused login failed the service: %s", e.Reason))
		}
	}
	return errors.Join(err, c.StaysAt(ctx, holder, epoch))
}
