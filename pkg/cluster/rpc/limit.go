package rpc

import (
	"net"
	"sync"
)

// LimitConnections returns a listener for a port that any host on the network may connect to. It closes
// new connections while `most` are open, or mostFrom from the same address.
func LimitConnections(l net.Listener, most, mostFrom int) net.Listener {
	return &limitedListener{Listener: l, most: most, mostFrom: mostFrom, open: map[string]int{}}
}

type limitedListener struct {
	net.Listener
	most, mostFrom int

	mu   sync.Mutex
	all  int
	open map[string]int // by address
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
		if l.add(from) {
			return &limitedConn{Conn: conn, closed: sync.OnceFunc(func() { l.remove(from) })}, nil
		}
		_ = conn.Close()
	}
}

// add counts a connection, and reports whether it is within the limits.
func (l *limitedListener) add(from string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all >= l.most || l.open[from] >= l.mostFrom {
		return false
	}
	l.all++
	l.open[from]++
	return true
}

func (l *limitedListener) remove(from string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all--
	l.open[from]--
	if l.open[from] == 0 {
		delete(l.open, from)
	}
}

type limitedConn struct {
	net.Conn
	closed func()
}

func (c *limitedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
