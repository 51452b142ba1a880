package pki

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// TestFirstIdentities opens the identities of two members of the first release. Their keys are not
// used elsewhere. docs/dev/formats.md describes how to change a format.
func TestFirstIdentities(t *testing.T) {
	const dir = "testdata/format1"
	a, err := Load(filepath.Join(dir, "a"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := Load(filepath.Join(dir, "b"))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "known.json"))
	if err != nil {
		t.Fatal(err)
	}
	var known struct{ Sealed, PairKey, Token, Hash, Incarnation string } // created by the first release with these keys
	if err := json.Unmarshal(text, &known); err != nil {
		t.Fatal(err)
	}
	if a.Name != "a" || b.Name != "b" || b.Incarnation != known.Incarnation {
		t.Errorf("they are %q and %q, incarnation %q", a.Name, b.Name, b.Incarnation)
	}
	if plain, err := b.Unseal(known.Sealed); plain != "a BMC's password" || err != nil {
		t.Errorf("sealed password: %q, %v", plain, err)
	}
	if key, err := b.PairKey(a.Public()); hex.EncodeToString(key) != known.PairKey || err != nil {
		t.Errorf("key of the heartbeats: %x, %v", key, err)
	}
	if token, err := ParseToken(known.Token); err != nil || token.Hash() != known.Hash || token.Fingerprint != fingerprint(a.ca) {
		t.Errorf("join token: %+v, %v", token, err)
	}
	if cs, clientErr, serverErr := shake(t, b.ClientConfig("a", ProtoRaft), a.ServerConfig()); clientErr != nil || serverErr != nil || len(cs.PeerCertificates) == 0 {
		t.Errorf("they don't accept each other: %v, %v", clientErr, serverErr)
	}
}
