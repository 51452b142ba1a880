package localbmc

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// recorded returns the output of the real ipmitool.
func recorded(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// board is a BMC that answers from a table. A command that the table lacks fails.
type board struct {
	answers map[string]string
	refuses []string // commands that begin with one of these fail
	asked   []string
	file    string // that exec was given
}

var errAnswer = errors.New("run ipmitool: exit status 1")

func (b *board) run(_ context.Context, argv ...string) ([]byte, error) {
	line := strings.Join(argv[3:], " ")
	if argv[3] == "exec" {
		text, err := os.ReadFile(argv[4])
		b.file, line = string(text), "exec"
		if err != nil {
			return nil, err
		}
	}
	b.asked = append(b.asked, line)
	for _, refused := range b.refuses {
		if strings.HasPrefix(line, refused) {
			return nil, errAnswer
		}
	}
	answer, ok := b.answers[line]
	if !ok && strings.HasPrefix(line, "channel info") {
		return nil, errAnswer
	}
	return []byte(answer), nil
}

func TestPorts(t *testing.T) {
	lan, channel := recorded(t, "lan.txt"), recorded(t, "channel-lan.txt")
	edit := strings.NewReplacer("10.1.0.101", "0.0.0.0", "Static Address", "DHCP Address").Replace
	b := &board{answers: map[string]string{
		"channel info 1": channel, "lan print 1": edit(lan),
		"channel info 2": recorded(t, "channel-serial.txt"),
		"channel info 8": strings.ReplaceAll(channel, "always available", "disabled"), "lan print 8": lan,
	}}
	ports, err := BMC{Run: b.run}.Ports(t.Context())
	suites := []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	want := []Port{
		{Channel: 8, Address: netip.MustParseAddr("10.1.0.101"), Disabled: true, Suites: suites},
		{Channel: 1, DHCP: true, Suites: suites},
	}
	if err != nil || !reflect.DeepEqual(ports, want) {
		t.Errorf("%+v, %v", ports, err)
	}
	if _, err := (BMC{Run: (&board{}).run}).Ports(t.Context()); !errors.Is(err, ErrNoLAN) || !errors.Is(err, errAnswer) {
		t.Errorf("a board without a network port: %v", err)
	}
}

func TestCipherSuite(t *testing.T) {
	for _, c := range []struct {
		suites string
		want   int
	}{
		{"1,2,3,6,7,8,11,12,15,16,17", 17},
		{"0,1,2,3", 3},
		{"None", 17},
	} {
		port, ok := parseLAN("IP Address : 10.1.0.1\nRMCP+ Cipher Suites     : " + c.suites + "\n")
		if got := port.CipherSuite(); !ok || got != c.want {
			t.Errorf("%s: %d, want %d", c.suites, got, c.want)
		}
	}
}

func TestSetUser(t *testing.T) {
	port := Port{Channel: 1}
	const password = "abcdEFGH12345678"
	for name, c := range map[string]struct {
		users   string
		refuses []string
		want    []string
		err     string
	}{
		"new": {users: recorded(t, "users.txt"), want: []string{
			"user set name 4 keepone", "exec", "user priv 4 3 1", "channel setaccess 1 4 callin=on ipmi=on link=off privilege=3", "user enable 4",
		}},
		"known": {users: "1,,true,false,false,NO ACCESS\n2,admin,true,false,true,ADMINISTRATOR\n5,keepone,true,false,true,OPERATOR\n", want: []string{
			"exec", "user priv 5 3 1", "channel setaccess 1 5 callin=on ipmi=on link=off privilege=3", "user enable 5",
		}},
		"picky board": {users: recorded(t, "users.txt"), refuses: []string{"channel setaccess 1 4 callin"}, want: []string{
			"user set name 4 keepone", "exec", "user priv 4 3 1", "channel setaccess 1 4 callin=on ipmi=on link=off privilege=3",
			"channel setaccess 1 4 ipmi=on privilege=3", "user enable 4",
		}},
		"full":          {users: "1,,true,false,false,NO ACCESS\n2,,true,false,false,NO ACCESS\n3,bob,true,false,true,USER\n", err: "no free user among its 3"},
		"no list":       {refuses: []string{"-c user list"}, err: "list users"},
		"no privileges": {users: recorded(t, "users.txt"), refuses: []string{"channel setaccess", "user priv"}, err: "privilege OPERATOR"},
		"password":      {users: recorded(t, "users.txt"), refuses: []string{"exec"}, err: "set password"},
	} {
		b := &board{answers: map[string]string{"-c user list 1": c.users}, refuses: c.refuses}
		err := BMC{Run: b.run}.SetUser(t.Context(), port, "keepone", password)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: %v, want %s", name, err, c.err)
			}
			continue
		}
		if err != nil || !slices.Equal(b.asked[1:], c.want) {
			t.Errorf("%s: %v, asked %q", name, err, b.asked[1:])
		}
		if strings.Contains(strings.Join(b.asked, " "), password) || !strings.HasSuffix(b.file, " "+password+"\n") {
			t.Errorf("%s: the password is not in the file alone: %q, %q", name, b.asked, b.file)
		}
	}
	b := &board{answers: map[string]string{"-c user list 1": recorded(t, "users.txt")}}
	if err := (BMC{Run: b.run}).SetUser(t.Context(), port, "keepone", "abc\nuser enable 2"); err == nil {
		t.Error("a password with another command is accepted")
	}
}

func TestGUID(t *testing.T) {
	for answer, want := range map[string]string{
		" a1 23 45 67 89 ab cd ef a1 23 45 67 89 ab cd 01\n": "a123456789abcdefa123456789abcd01",
		" 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00\n": "",
		" a1 23\n": "",
	} {
		b := &board{answers: map[string]string{"raw 0x06 0x37": answer}}
		if got := (BMC{Run: b.run}).GUID(t.Context()); got != want {
			t.Errorf("%q: %q", answer, got)
		}
	}
}

func TestNewPassword(t *testing.T) {
	one, other := NewPassword(), NewPassword()
	if len(one) != 16 || one == other || strings.Trim(one, letters) != "" {
		t.Errorf("%q, %q", one, other)
	}
}
