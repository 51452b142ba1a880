package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// records is a client's connection to the numbered records of a front-end.
type records interface {
	append(n uint64) error
	count() (int, error)
	list() ([]uint64, error)
	close()
}

func (l *Lab) usesDocuments() bool { return l.opts.OnlyAPI || l.HasRealFrontend() }

// recordsAt returns a function that connects to the records of a front-end, or returns nil if it is unreachable.
func (l *Lab) recordsAt(addr string) func(context.Context, time.Duration) records {
	return func(ctx context.Context, bound time.Duration) records {
		if l.usesDocuments() {
			return documents{ctx, addr}
		}
		return dialRecords(ctx, addr, bound)
	}
}

// recordConn is a connection to the stand-in's own port for records.
type recordConn struct {
	conn  net.Conn
	in    *bufio.Reader
	bound time.Duration // of a call
}

func dialRecords(ctx context.Context, addr string, bound time.Duration) records {
	dialer := net.Dialer{Timeout: bound}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(addr, "2634"))
	if err != nil {
		return nil
	}
	return &recordConn{conn, bufio.NewReader(conn), bound}
}

func (r *recordConn) close() { r.conn.Close() }

func (r *recordConn) append(n uint64) error {
	answer, err := r.ask(fmt.Sprintf("append %d", n))
	if err == nil && answer != n {
		err = fmt.Errorf("append %d: answered %d", n, answer)
	}
	return err
}

// count returns the number of records.
func (r *recordConn) count() (int, error) {
	n, err := r.ask("count")
	return int(n), err
}

// ask sends one line and expects "ok" and a number.
func (r *recordConn) ask(words string) (n uint64, err error) {
	_ = r.conn.SetDeadline(time.Now().Add(r.bound))
	if _, err := fmt.Fprintln(r.conn, words); err != nil {
		return 0, err
	}
	line, err := r.in.ReadString('\n')
	if err != nil {
		return 0, err
	}
	if _, err := fmt.Sscanf(line, "ok %d\n", &n); err != nil {
		return 0, fmt.Errorf("%s: %s", words, strings.TrimSpace(line))
	}
	return n, nil
}

// ReadRecords returns the numbers of all records of a front-end.
func (l *Lab) ReadRecords(ctx context.Context, addr string) ([]uint64, error) {
	return readRecords(ctx, l.recordsAt(addr))
}

func readRecords(ctx context.Context, dial func(context.Context, time.Duration) records) ([]uint64, error) {
	// The kernel of the old holder may accept a connection that is never answered. Then another one
	// is tried.
	var all []uint64
	var err error
	for limit := time.Now().Add(10 * time.Second); time.Now().Before(limit) && ctx.Err() == nil; {
		if all, err = listOnce(dial(ctx, callBound)); err == nil {
			return all, nil
		}
	}
	return nil, fmt.Errorf("read records: %w", err)
}

func listOnce(conn records) ([]uint64, error) {
	if conn == nil {
		return nil, errors.New("the front-end does not respond")
	}
	defer conn.close()
	return conn.list()
}

// list returns the numbers of all records.
func (r *recordConn) list() ([]uint64, error) {
	_ = r.conn.SetDeadline(time.Now().Add(3 * time.Second))
	if _, err := io.WriteString(r.conn, "list\n"); err != nil {
		return nil, err
	}
	var all []uint64
	for {
		line, err := r.in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		if line == "end\n" {
			return all, nil
		}
		if strings.HasPrefix(line, "error ") {
			return nil, errors.New(strings.TrimSpace(line))
		}
		n, err := strconv.ParseUint(strings.TrimSpace(line), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("a record that is no number: %w", err)
		}
		all = append(all, n)
	}
}
