package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
)

// A restart queries every host. Most of the work of a login is the helper that enters the container, and a hundred helpers
// would keep this daemon from responding to Raft. So the logins that exceed a burst share one helper with a low priority.
const (
	loginBurst = 8
	// burstWindow is the time in which that many logins run by themselves.
	burstWindow = 250 * time.Millisecond
	// batchWait is how long a batch takes further logins. A pass requests all of them at once.
	batchWait = 20 * time.Millisecond
	// maxBatchLine is far more than the list of one host's VMs.
	maxBatchLine = 1 << 20
)

// batchScript reads a host from each line of its input, and runs its arguments for all at once, with the host in place of the
// word HOST. It prints "NUMBER CODE WORDS… NUMBER" for each when that has finished, so that a host that hangs delays no other.
const batchScript = `set -f
login() {
	host=$1; shift
	for word in "$@"; do shift; [ "$word" != HOST ] || word=$host; set -- "$@" "$word"; done
	"$@" 2>&1
}
number=0
while read -r name; do
	{ out=$(login "$name" "$@"); echo $number $? $out $number; } </dev/null &
	number=$((number + 1))
done
wait`

// loginBatcher groups logins. Its zero value is ready for use.
type loginBatcher struct {
	mu          sync.Mutex
	windowBegan time.Time
	inWindow    int
	open        map[batchKey]*loginBatch
}

type batchKey struct {
	service core.ServiceName
	script  string
}

// loginBatch is the logins of one helper. The list does not change once the helper runs.
type loginBatch struct {
	logins  []*batchedLogin
	partial []byte // the last line of the output, while it is incomplete
}

// batchedLogin has a result once done is closed.
type batchedLogin struct {
	host      string
	done      chan struct{}
	hasResult bool
	code      int
	output    string
}

// join adds a login to a batch. It returns nil if the login may run by itself, and the batch if that is new.
func (b *loginBatcher) join(now time.Time, key batchKey, host string) (login *batchedLogin, created *loginBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.windowBegan) > burstWindow {
		b.windowBegan, b.inWindow = now, 0
	}
	b.inWindow++
	if b.inWindow <= loginBurst {
		return nil, nil
	}
	if b.open == nil {
		b.open = map[batchKey]*loginBatch{}
	}
	if b.open[key] == nil {
		created = &loginBatch{}
		b.open[key] = created
	}
	login = &batchedLogin{host: host, done: make(chan struct{})}
	b.open[key].logins = append(b.open[key].logins, login)
	return login, created
}

func (b *loginBatcher) seal(key batchKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, key)
}

// loginAmongMany is Login for a script that runs on many hosts at once, and in whose output any white space means the same.
func (d *Daemon) loginAmongMany(ctx context.Context, service core.ServiceName, host, script string) ([]byte, error) {
	if d.FrontEnds.StreamLowPriority == nil || strings.ContainsAny(host, " \t\n") {
		return d.Login(ctx, service, host, script)
	}
	key := batchKey{service, script}
	login, created := d.logins.join(clock.Now(ctx), key, host)
	if login == nil {
		return d.Login(ctx, service, host, script)
	}
	if created != nil {
		d.Go(func(daemon context.Context) { d.runBatch(daemon, key, created) })
	}
	if _, err := clock.Wait(ctx, clock.Ever, login.done); err != nil {
		return nil, LoginNotTried{err}
	}
	if !login.hasResult { // long lines of two hosts may have been mixed
		return d.Login(ctx, service, host, script)
	}
	return loginResult(login.code, login.output, nil)
}

func (d *Daemon) runBatch(ctx context.Context, key batchKey, batch *loginBatch) {
	_ = clock.Pause(ctx, batchWait) // the helper fails too
	d.logins.seal(key)
	var hosts strings.Builder
	for _, login := range batch.logins {
		fmt.Fprintln(&hosts, login.host)
	}
	ctx, cancel := clock.WithTimeout(ctx, batchTimeout)
	defer cancel()
	argv := append([]string{"/bin/sh", "-c", batchScript, "sh"}, ssh.AsOneadmin("HOST", key.script)...)
	err := d.FrontEnds.StreamLowPriority(ctx, key.service, argv, strings.NewReader(hosts.String()), batch)
	for _, login := range batch.logins {
		if login.hasResult {
			continue
		}
		if err != nil { // a login of its own would fail too
			login.hasResult, login.code = true, KilledExit
		}
		close(login.done)
	}
}

// batchTimeout is longer than any caller waits.
const batchTimeout = 20 * time.Second

// Write passes each complete line of batchScript to its login.
func (b *loginBatch) Write(data []byte) (int, error) {
	b.partial = append(b.partial, data...)
	for {
		line, rest, isComplete := bytes.Cut(b.partial, []byte("\n"))
		if !isComplete {
			break
		}
		b.deliver(strings.Fields(string(line)))
		b.partial = rest
	}
	if len(b.partial) > maxBatchLine {
		return 0, errors.New("a host prints too much")
	}
	return len(data), nil
}

func (b *loginBatch) deliver(words []string) {
	if len(words) < 3 || words[0] != words[len(words)-1] {
		return
	}
	number, badNumber := strconv.Atoi(words[0])
	code, badCode := strconv.Atoi(words[1])
	if badNumber != nil || badCode != nil || number < 0 || number >= len(b.logins) || b.logins[number].hasResult {
		return
	}
	login := b.logins[number]
	login.hasResult = true
	login.code = code
	login.output = strings.Join(words[2:len(words)-1], " ")
	close(login.done)
}
