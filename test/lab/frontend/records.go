package main

import (
	"bufio"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"modernc.org/sqlite" // needs no C library, which the container does not have
	sqlite3 "modernc.org/sqlite/lib"
)

// records are the acknowledged numbers. The database is used as oned uses its own: one connection
// with a lock, a transaction for each change, and SQLite's defaults. These are a rollback journal,
// which a commit deletes, and a sync of each file.
type records struct {
	mu     sync.Mutex
	db     *sql.DB
	broken error         // the first write with an unclear result; memory and disk may differ, so nothing is answered after it
	ended  chan struct{} // closed when broken is set
	zone   *raft         // nil for a single front-end
}

// schema also sets the time to wait for a lock to that of oned, in milliseconds.
const schema = "PRAGMA busy_timeout = 2500; CREATE TABLE IF NOT EXISTS records (number INTEGER NOT NULL); " + objectTable

// openRecords opens the database, or makes it. SQLite rolls back a commit that a crash interrupted.
func openRecords(path string) (*records, error) {
	db, err := sql.Open("sqlite", path)
	if err != nil {
		return nil, fmt.Errorf("open records: %w", err)
	}
	db.SetMaxOpenConns(1)
	if _, err := db.Exec(schema); err != nil {
		return nil, errors.Join(fmt.Errorf("open records: %w", err), db.Close())
	}
	return &records{db: db, ended: make(chan struct{})}, nil
}

func (r *records) close() { _ = r.db.Close() }

// append commits a number. It returns when SQLite reports that the number is on disk (I8).
func (r *records) append(n int64) error {
	if r.zone != nil {
		return r.zone.commit(n)
	}
	return r.write("INSERT INTO records (number) VALUES (?)", n)
}

func (r *records) write(statement string, args ...any) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.broken != nil {
		return r.broken
	}
	_, err := r.db.Exec(statement, args...)
	if err != nil && !undone(err) {
		r.broken = err
		close(r.ended)
	}
	return err
}

// undone reports whether a failed commit has changed nothing, as on a full disk. The next one may
// succeed, so the front-end continues, as oned does. Any other failure ends it. oned continues and
// may show what is only in memory.
func undone(err error) bool {
	var failure *sqlite.Error
	if !errors.As(err, &failure) {
		return false
	}
	code := failure.Code() & 0xff // without SQLite's extended code
	return code == sqlite3.SQLITE_FULL || code == sqlite3.SQLITE_CANTOPEN
}

// read returns the result of a query, one number on each line.
func (r *records) read(query string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.broken != nil {
		return "", r.broken
	}
	rows, err := r.db.Query(query)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text strings.Builder
	for rows.Next() {
		var n int64
		if err := rows.Scan(&n); err != nil {
			return "", err
		}
		fmt.Fprintln(&text, n)
	}
	return text.String(), rows.Err()
}

func (r *records) serve(listener net.Listener) error {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		go r.talk(conn)
	}
}

// talk answers a client: "append N" with "ok N", "count" with "ok COUNT", and "list" with the
// numbers and "end".
func (r *records) talk(conn net.Conn) {
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if !lines.Scan() {
			return
		}
		if _, err := io.WriteString(conn, r.answer(strings.Fields(lines.Text()))); err != nil {
			return
		}
	}
}

func (r *records) answer(words []string) string {
	text, err := r.do(words)
	if err != nil {
		return "error " + err.Error() + "\n"
	}
	return text
}

func (r *records) do(words []string) (string, error) {
	switch {
	case len(words) == 2 && words[0] == "append":
		n, err := strconv.ParseUint(words[1], 10, 63)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("ok %d\n", n), r.append(int64(n))
	case len(words) == 1 && words[0] == "count":
		n, err := r.read("SELECT count(*) FROM records")
		return "ok " + n, err
	case len(words) == 1 && words[0] == "list":
		numbers, err := r.read("SELECT number FROM records ORDER BY rowid")
		return numbers + "end\n", err
	default:
		return "", errors.New("unknown command")
	}
}
