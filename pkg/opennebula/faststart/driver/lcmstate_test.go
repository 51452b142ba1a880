package driver

import (
	"errors"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func response(success, text string) string {
	return "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n<methodResponse><params><param><value><array><data>\r\n<value><boolean>" + success +
		"</boolean></value>\r\n<value><string>" + html.EscapeString(text) + "</string></value>\r\n<value><i4>0</i4></value></data></array></value></param></params></methodResponse>"
}

// The script moves a VM's files unless it reads 60, so no failure may look like a state.
func TestLCMState(t *testing.T) {
	const fails = -1
	for name, c := range map[string]struct {
		body string
		want int
	}{
		"a VM":         {response("1", "<VM><ID>7</ID><LCM_STATE>60</LCM_STATE><USER_TEMPLATE><LCM_STATE>3</LCM_STATE></USER_TEMPLATE></VM>"), 60},
		"a refusal":    {response("0", "<VM><LCM_STATE>60</LCM_STATE></VM>"), fails},
		"no state":     {response("1", "<VM><ID>7</ID></VM>"), fails},
		"no VM":        {response("1", "<HOST><LCM_STATE>60</LCM_STATE></HOST>"), fails},
		"not XML-RPC":  {"<html>", fails},
		"nothing else": {"", fails},
	} {
		oned := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			call, _ := io.ReadAll(r.Body)
			if r.URL.Path != "/RPC2" || !strings.Contains(string(call), "<string>admin:a&lt;b</string></value></param><param><value><i4>7</i4>") {
				t.Errorf("%s: called %s with %s", name, r.URL, call)
			}
			_, _ = io.WriteString(w, c.body)
		}))
		got, err := LCMState(t.Context(), oned.Listener.Addr().String(), "admin:a<b", 7)
		if err != nil {
			got = fails
		}
		if got != c.want {
			t.Errorf("%s: %d, %v", name, got, err)
		}
		oned.Close()
	}
}

func TestLocalSession(t *testing.T) {
	home := t.TempDir()
	env := map[string]string{"HOME": home}
	getenv := func(name string) string { return env[name] }
	write := func(name, text string) {
		if err := errors.Join(os.MkdirAll(filepath.Join(home, ".one"), 0o700), os.WriteFile(filepath.Join(home, ".one", name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	want := func(session string, failure error) {
		t.Helper()
		if got, err := LocalSession(getenv); got != session || !errors.Is(err, failure) {
			t.Errorf("with %v: %q, %v", env, got, err)
		}
	}
	want("", os.ErrNotExist)
	write("one_auth", "oneadmin:secret\r\n")
	want("oneadmin:secret", nil)
	write("other", "other:secret")
	env["ONE_AUTH"] = filepath.Join(home, ".one", "other")
	want("other:secret", nil)
	env["ONE_XMLRPC"] = "http://elsewhere:2633/RPC2"
	want("", ErrOtherEndpoint)
	delete(env, "ONE_XMLRPC")
	write("one_endpoint", "http://elsewhere:2633/RPC2")
	want("", ErrOtherEndpoint)
}
