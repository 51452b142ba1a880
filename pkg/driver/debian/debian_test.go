package debian

import (
	"os"
	"slices"
	"testing"
)

func TestRelease(t *testing.T) {
	for text, want := range map[string]string{
		"PRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\nVERSION_CODENAME=bookworm\nID=debian\n": "bookworm",
		"ID=ubuntu\nVERSION_CODENAME=noble\n":                                                    "",
		"ID=debian\n":                                                                            "", // unstable
	} {
		if name, ok := Release(text); ok != (want != "") || ok && name != want {
			t.Errorf("%q: %q, %t", text, name, ok)
		}
	}
}

func TestResolvConf(t *testing.T) {
	for text, want := range map[string]string{
		"# made by a program\r\nsearch example.org lab\r\nnameserver 127.0.0.53\r\nnameserver 10.0.0.254\r\nnameserver\nnameserver fd00::1\noptions timeout:1\nsortlist 10.0.0.0\n": "search example.org lab\nnameserver 10.0.0.254\nnameserver fd00::1\noptions timeout:1\n",
		"nameserver 127.0.0.1\nsearch example.org\n": "",
		"": "",
	} {
		if got := ResolvConf(text); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

// TestConfigure: a new container starts oned first as soon as OpenNebula is installed in it.
func TestConfigure(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(dir+"/rootfs/etc/systemd/system", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := (Container{HostName: "one"}).configure(dir, dir+"/rootfs"); err != nil {
		t.Fatal(err)
	}
	for _, file := range BootFiles() {
		if text, err := os.ReadFile(dir + "/rootfs" + file.Path); err != nil || !slices.Equal(text, file.Text) {
			t.Errorf("%s: %q, %v", file.Path, text, err)
		}
	}
}
