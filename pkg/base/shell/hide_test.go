package shell

import (
	"slices"
	"testing"
)

func TestHideArguments(t *testing.T) {
	for _, test := range []struct{ argv, want []string }{
		{nil, nil},
		{[]string{"/bin/true"}, []string{"/bin/true"}},
		{[]string{"mysqladmin", "-pPassw0rd", "ping"}, []string{"mysqladmin", Hidden}},
		{[]string{"mysqladmin -pPassw0rd ping"}, []string{"mysqladmin", Hidden}},
		{[]string{"MYSQL_PWD=Passw0rd", "mysqladmin"}, []string{"MYSQL_PWD", Hidden}},
		{[]string{"mysqladmin", Hidden}, []string{"mysqladmin", Hidden}},
	} {
		if got := HideArguments(test.argv); !slices.Equal(got, test.want) {
			t.Errorf("%q: got %q, want %q", test.argv, got, test.want)
		}
	}
}

func TestHideIn(t *testing.T) {
	for _, test := range []struct {
		argv         []string
		output, want string
	}{
		{[]string{"mysqladmin", "-pPassw0rd", "ping"}, "mysqladmin: no ping with -pPassw0rd", "mysqladmin: no ping with (hidden)"},
		{[]string{"check", "--password=Passw0rd"}, "Passw0rd is wrong", "(hidden) is wrong"},
		{[]string{"check", "--password", "two words"}, "`two words` is wrong", "`(hidden)` is wrong"},
		{[]string{"sh", "-c", "login -p'Passw0rd' || echo database failed"}, "bad Passw0rd: database failed", "bad (hidden): database failed"},
		{[]string{"check -pPassw0rd"}, "check -pPassw0rd: not found", "(hidden): not found"},
	} {
		if got := HideIn(test.output, test.argv); got != test.want {
			t.Errorf("%q: got %q, want %q", test.argv, got, test.want)
		}
	}
}
