package fenceagent

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

// This file speaks HTTP itself, because the fence agent for Pacemaker must start fast, and does not link net/http.

const (
	maxResponse  = 1 << 20
	maxRedirects = 5
)

// errNeedsLibrary marks a failure of this client that the agent's HTTP library may not have. Go has no DHE or CCM
// ciphers, and refuses certificates with a negative serial number.
var errNeedsLibrary = errors.New("no connection")

// response is the last response to a request.
type response struct {
	status   int
	path     string // that has responded
	location string // of a redirect
	body     []byte
}

// request sends a GET request. It uses the agent's HTTP library where only that works, because each start of Python
// costs a few tenths of a second.
func (a *Agent) request(ctx context.Context, s service, path string) (response, error) {
	if a.needsLibrary.Load() || usesProxy() {
		return a.requestByLibrary(ctx, s, path)
	}
	r, err := s.follow(ctx, path)
	if !errors.Is(err, errNeedsLibrary) || ctx.Err() != nil {
		return r, err
	}
	r, libraryErr := a.requestByLibrary(ctx, s, path)
	if errors.Is(libraryErr, ErrCertificate) {
		return response{}, libraryErr
	}
	if libraryErr != nil {
		return response{}, err
	}
	a.needsLibrary.Store(true)
	return r, nil
}

// usesProxy reports whether the environment, which the agent inherits, names a proxy.
func usesProxy() bool {
	return slices.ContainsFunc([]string{"https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"}, func(name string) bool { return os.Getenv(name) != "" })
}

// follow requests a path, and follows redirects within the service. The password is sent to no other address.
func (s service) follow(ctx context.Context, path string) (response, error) {
	for range 1 + maxRedirects {
		r, err := s.exchange(ctx, path)
		if err != nil || r.status/100 != 3 || r.location == "" {
			return r, err
		}
		target, err := url.Parse("https://" + s.address + path)
		if err == nil {
			target, err = target.Parse(r.location)
		}
		if err != nil || !s.serves(target) || !isPath(target.RequestURI()) {
			return response{}, fmt.Errorf("%w: the service redirects to %.80q", errNeedsLibrary, r.location)
		}
		path = target.RequestURI()
	}
	return response{}, fmt.Errorf("%w: the service redirects more than %d times", errNeedsLibrary, maxRedirects)
}

// serves reports whether a URL belongs to this service.
func (s service) serves(target *url.URL) bool {
	port := target.Port()
	if port == "" {
		port = "443"
	}
	return target.Scheme == "https" && strings.EqualFold(net.JoinHostPort(target.Hostname(), port), s.address)
}

// handshake opens a TLS connection. isPinned means that the caller checks the certificate.
func handshake(ctx context.Context, address string, isPinned bool) (*tls.Conn, error) {
	plain, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address)
	conn := tls.Client(plain, &tls.Config{ServerName: host, InsecureSkipVerify: isPinned, CipherSuites: cipherSuites()}) //nolint:gosec // the pin replaces the CAs
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, fmt.Errorf("%w: %w", errNeedsLibrary, withoutAddresses(err))
	}
	return conn, nil
}

// exchange sends one request on a connection of its own.
func (s service) exchange(ctx context.Context, path string) (response, error) {
	conn, err := handshake(ctx, s.address, s.verify != nil)
	if err != nil {
		return response{}, err
	}
	plain := conn.NetConn()
	defer func() { _ = plain.Close() }()
	defer context.AfterFunc(ctx, func() { _ = plain.Close() })()
	if s.verify != nil {
		seen, err := parseCertificate(conn.ConnectionState().PeerCertificates[0].Raw)
		if err == nil {
			err = s.verify(seen)
		}
		if err != nil {
			return response{}, err
		}
	}
	login := base64.StdEncoding.EncodeToString(latin1(s.user + ":" + s.password))
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Basic %s\r\nAccept: application/json\r\nOData-Version: 4.0\r\nConnection: close\r\n\r\n",
		path, strings.TrimSuffix(s.address, ":443"), login)
	if err != nil {
		return response{}, withoutAddresses(err)
	}
	r, err := readResponse(bufio.NewReader(io.LimitReader(conn, maxResponse)))
	if err != nil {
		return response{}, fmt.Errorf("%w: read the response: %w", errNeedsLibrary, withoutAddresses(err))
	}
	r.path = path
	return r, nil
}

// withoutAddresses removes the local port from an error, because equal failures must have equal messages.
func withoutAddresses(err error) error {
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Source != nil {
		return failed.Err
	}
	return err
}

// cipherSuites returns Go's usual suites, and those with AES that it disables. Some BMCs have only RSA key exchange.
func cipherSuites() []uint16 {
	var ids []uint16
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if !suite.Insecure || strings.Contains(suite.Name, "_AES_") {
			ids = append(ids, suite.ID)
		}
	}
	return ids
}

// latin1 encodes a login as the agent's library does. That library fails for other characters, which stay UTF-8 here.
func latin1(text string) []byte {
	var encoded []byte
	for _, c := range text {
		if c > 0xff {
			return []byte(text)
		}
		encoded = append(encoded, byte(c))
	}
	return encoded
}

// readResponse reads a response. Only a successful one gets its body.
func readResponse(in *bufio.Reader) (response, error) {
	lines := textproto.NewReader(in)
	statusLine, err := lines.ReadLine()
	if err != nil {
		return response{}, err
	}
	var r response
	var protocol string
	if _, err := fmt.Sscanf(statusLine, "%s %d", &protocol, &r.status); err != nil || r.status < 200 {
		return response{}, fmt.Errorf("unexpected status line %.40q", statusLine)
	}
	if r.status >= 400 {
		return r, nil
	}
	header, err := lines.ReadMIMEHeader()
	if err != nil {
		return response{}, err
	}
	r.location = header.Get("Location")
	if r.status/100 != 2 {
		return r, nil
	}
	var body io.Reader = in
	if strings.EqualFold(header.Get("Transfer-Encoding"), "chunked") {
		body, err = readChunks(lines)
	}
	if err != nil {
		return response{}, err
	}
	// The end of the JSON value ends the body, because some services keep the connection open.
	var value json.RawMessage
	err = json.NewDecoder(body).Decode(&value)
	r.body = value
	return r, err
}

func readChunks(lines *textproto.Reader) (io.Reader, error) {
	var body bytes.Buffer
	for {
		line, _ := lines.ReadLine() // after an error it is not a number
		digits, _, _ := strings.Cut(line, ";")
		size, err := strconv.ParseUint(strings.TrimSpace(digits), 16, 31)
		if err != nil || size == 0 {
			return &body, err
		}
		if _, err := io.CopyN(&body, lines.R, int64(size)); err != nil {
			return nil, err
		}
		_, _ = lines.ReadLine() // the end of the chunk
	}
}
