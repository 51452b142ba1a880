package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/core"
)

// SealPasswords returns the document with sealed passwords, also those in addresses such as https://USER:PASSWORD@HOST.
// Comments and layout are preserved. sealer receives a
// plain-text password and returns it sealed, with or without SealedPrefix. The error is a Problems
// if text is not TOML, or sealer's error.
func SealPasswords(text string, sealer func(password string) (string, error)) (string, error) {
	r := newDocumentReader("cluster document", text)
	if err := r.problems.err(); err != nil {
		return "", err
	}
	return rewrite(text, r.root.secrets(nil, ""), func(s secret) (string, error) {
		password := s.password()
		if password == "" || strings.HasPrefix(password, SealedPrefix) {
			return password, nil
		}
		sealed, err := sealer(password)
		return SealedPrefix + strings.TrimPrefix(sealed, SealedPrefix), err
	})
}

// CheckSealed reports sealed passwords that open can't decrypt, such as those of another cluster.
// Otherwise the first fence would fail.
func CheckSealed(text string, open func(sealed string) (string, error)) error {
	r := newDocumentReader("cluster document", text)
	for _, secret := range r.root.secrets(nil, "") {
		password := secret.password()
		if !strings.HasPrefix(password, SealedPrefix) {
			continue
		}
		if password == hiddenPassword {
			r.add(r.startOf(secret.raw), "this password is hidden: run `keepone config show --document` as root")
			continue
		}
		if _, err := open(password); err != nil {
			r.add(r.startOf(secret.raw), "this password was sealed by another cluster: write it as plain text, and keepone seals it")
		}
	}
	return r.problems.err()
}

// PasswordOwner identifies the owner of a password: the BMC of a node, or the probes of a service.
type PasswordOwner struct {
	Node    core.NodeName
	Service core.ServiceName
	User    string // only the probes with this user; empty: all probes
}

func (o PasswordOwner) String() string {
	switch {
	case o.Node != "":
		return fmt.Sprintf("the BMC of node %s", o.Node)
	case o.User != "":
		return fmt.Sprintf("the probes of service %s as user %s", o.Service, o.User)
	}
	return fmt.Sprintf("the probes of service %s", o.Service)
}

// SetPassword returns the document with a new password for the owner. It returns an error if the
// owner has no password in the document.
func SetPassword(text string, of PasswordOwner, password string) (string, error) {
	r := newDocumentReader("cluster document", text)
	if err := r.problems.err(); err != nil {
		return "", err
	}
	lists, name := []string{"node", "host"}, string(of.Node)
	if of.Service != "" {
		lists, name = []string{"service"}, string(of.Service)
	}
	var found []secret
	for _, list := range lists {
		if all := r.root.entries[list]; all != nil {
			for _, t := range all.elements {
				if t.hasText("name", name) {
					found = t.secrets(found, of.User)
				}
			}
		}
	}
	found = slices.DeleteFunc(found, func(s secret) bool { return s.key != "password" })
	if len(found) == 0 {
		return "", fmt.Errorf("%s has no password in the cluster document", of)
	}
	if of.Node != "" && len(found) > 1 {
		return "", fmt.Errorf("%s has %d passwords for its fence devices: change the right one in the cluster document", of.Node, len(found))
	}
	return rewrite(text, found, func(secret) (string, error) { return password, nil })
}

// secret is the value of a key with a password, or with an address that has one.
type secret struct {
	*value
	key string
}

func (s secret) inAddress() bool { return s.key == addressKey }

// inURL replaces the base64 characters that are not allowed in the user part of a URL.
var inURL, outOfURL = strings.NewReplacer("+", "-", "/", "_"), strings.NewReplacer("-", "+", "_", "/")

func (s secret) password() string {
	if !s.inAddress() {
		return s.text
	}
	from, to := core.AddressPassword(s.text)
	password := s.text[from:to]
	if strings.HasPrefix(password, SealedPrefix) {
		return outOfURL.Replace(password)
	}
	return password
}

// with returns the value with another password.
func (s secret) with(password string) string {
	if !s.inAddress() {
		return password
	}
	if strings.HasPrefix(password, SealedPrefix) {
		password = inURL.Replace(password)
	}
	from, to := core.AddressPassword(s.text)
	return s.text[:from] + password + s.text[to:]
}

// rewrite replaces some passwords of a document with the results of change.
func rewrite(text string, secrets []secret, change func(secret) (string, error)) (string, error) {
	slices.SortFunc(secrets, func(a, b secret) int { return int(a.raw.Offset) - int(b.raw.Offset) })
	var out strings.Builder
	done := uint32(0)
	for _, s := range secrets {
		changed, err := change(s)
		if err != nil {
			return "", err
		}
		if changed == s.password() {
			continue
		}
		out.WriteString(text[done:s.raw.Offset])
		out.WriteString(quoteTOML(s.with(changed)))
		done = s.raw.Offset + s.raw.Length
	}
	out.WriteString(text[done:])
	return out.String(), nil
}

// secretKeys are the keys whose values are sealed. init sets them, because the declarations refer to isSecretKey.
var secretKeys []string

func init() {
	for _, table := range documentTables() {
		for _, s := range table.settings {
			if _, isSecret := s.field.effective().(sensitive); isSecret {
				secretKeys = append(secretKeys, s.key)
			}
		}
	}
}

func isSecretKey(key string) bool {
	return slices.Contains(secretKeys, key) || slices.Contains(secretOptions, key)
}

// addressKey is the key of a backup destination, whose address may contain a password.
const addressKey = "to"

func hasPassword(address string) bool {
	_, to := core.AddressPassword(address)
	return to > 0
}

// secrets adds the passwords in t to found. If user is not empty, it adds only those of tables with
// this user.
func (t *table) secrets(found []secret, user string) []secret {
	for _, key := range t.keys {
		entry := t.entries[key]
		belongsToUser := user == "" || t.hasText("user", user)
		if belongsToUser && isSecretValue(key, entry.value) {
			found = append(found, secret{entry.value, key})
		}
		if key == optionsKey && user == "" {
			found = entry.secretsOfAgent(found)
			continue
		}
		found = entry.secrets(found, user)
	}
	for _, element := range t.elements {
		found = element.secrets(found, user)
	}
	return found
}

// isSecretValue reports whether the value of a key is a password, or an address that contains one.
func isSecretValue(key string, v *value) bool {
	if v == nil || v.kind != unstable.String {
		return false
	}
	return isSecretKey(key) || (key == addressKey && hasPassword(v.text))
}

// optionsKey is the key of the options of a fence agent.
const optionsKey = "options"

// secretsOfAgent adds the secrets among the options of a fence agent to found.
func (t *table) secretsOfAgent(found []secret) []secret {
	for _, key := range t.keys {
		if v := t.entries[key].value; v != nil && v.kind == unstable.String && isSecretOption(key, v.text) {
			found = append(found, secret{v, key})
		}
	}
	return found
}

// hasText reports whether a key of t has this text.
func (t *table) hasText(key, text string) bool {
	entry := t.entries[key]
	return entry != nil && entry.value != nil && entry.value.text == text
}
