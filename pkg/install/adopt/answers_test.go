package adopt

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// fakeOned answers like OpenNebula 6.10, with an escaped list in a string.
func fakeOned(t *testing.T, hosts string) dialer {
	t.Helper()
	return func(context.Context) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			request, err := http.ReadRequest(bufio.NewReader(server))
			if err != nil {
				t.Error(err)
				return
			}
			body, _ := io.ReadAll(request.Body)
			answer := "&lt;POOL&gt;&lt;/POOL&gt;"
			switch {
			case !strings.Contains(string(body), "oneadmin:a&amp;b"):
				answer = "wrong session"
			case strings.Contains(string(body), "one.system.version"):
				answer = "6.10.0"
			case strings.Contains(string(body), "one.hostpool.info"):
				answer = hosts
			case strings.Contains(string(body), "one.vmpool.info") && strings.Count(string(body), "<i4>") != 4:
				t.Errorf("one.vmpool.info: %s", body)
			}
			text := "<?xml version=\"1.0\"?>\r\n<methodResponse>\r\n<params>\r\n<param><value><array><data>\r\n<value><boolean>1</boolean></value>\r\n<value><string>" +
				answer + "</string></value>\r\n<value><i4>0</i4></value>\r\n</data></array></value></param>\r\n</params>\r\n</methodResponse>\r\n"
			fmt.Fprintf(server, "HTTP/1.1 200 OK\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
		}()
		return client, nil
	}
}

func TestAnswers(t *testing.T) {
	const host = "&lt;HOST&gt;&lt;ID&gt;%d&lt;/ID&gt;&lt;NAME&gt;kvm%[1]d&lt;/NAME&gt;&lt;/HOST&gt;"
	one, two := fmt.Sprintf(host, 1), fmt.Sprintf(host, 2)
	before, err := ask(t.Context(), fakeOned(t, "&lt;HOST_POOL&gt;"+one+two+"&lt;/HOST_POOL&gt;"), "oneadmin:a&b")
	if err != nil || before.Version != "6.10.0" || before.String() != "2 hosts, 0 VMs, 0 users, 0 images" {
		t.Fatalf("%+v, %v", before, err)
	}
	after, err := ask(t.Context(), fakeOned(t, "&lt;HOST_POOL&gt;"+one+"&lt;/HOST_POOL&gt;"), "oneadmin:a&b")
	if err != nil || !slices.Equal(before.Missing(after), []string{"hosts 2 kvm2"}) || len(after.Missing(before)) > 0 {
		t.Errorf("%v, %v", before.Missing(after), err)
	}
}

func TestAnswerErrors(t *testing.T) {
	for _, answer := range []string{
		"", "HTTP/1.1 401 Unauthorized\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\nhello",
		"HTTP/1.1 200 OK\r\n\r\n<methodResponse><params><param><value><array><data><value><boolean>0</boolean></value><value><string>no</string></value></data></array></value></param></params></methodResponse>",
	} {
		dial := func(context.Context) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				defer server.Close()
				_, _ = http.ReadRequest(bufio.NewReader(server))
				_, _ = io.WriteString(server, answer)
			}()
			return client, nil
		}
		if a, err := ask(t.Context(), dial, "x"); err == nil {
			t.Errorf("%q is accepted: %+v", answer, a)
		}
	}
}
