package hostsocket

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"
)

// hostXML has the parts of OpenNebula's answer that could be mistaken for the name.
const hostXML = `<?xml version="1.0" encoding="UTF-8"?>
<HOST><ID>3</ID><NAME>kvm7.example.org</NAME><STATE>3</STATE><PREV_STATE>2</PREV_STATE>
<IM_MAD><![CDATA[kvm]]></IM_MAD><CLUSTER>default</CLUSTER><HOST_SHARE><DATASTORES/></HOST_SHARE><VMS><ID>7</ID></VMS>
<TEMPLATE><NAME><![CDATA[other]]></NAME><HYPERVISOR><![CDATA[kvm]]></HYPERVISOR></TEMPLATE></HOST>`

func TestHostName(t *testing.T) {
	encoded := base64.StdEncoding.EncodeToString([]byte(hostXML))
	var wrapped strings.Builder
	for i, r := range encoded {
		if wrapped.WriteRune(r); i%60 == 59 {
			wrapped.WriteByte('\n')
		}
	}
	for input, want := range map[string]string{
		encoded: "kvm7.example.org", wrapped.String() + "\n": "kvm7.example.org", hostXML: "kvm7.example.org",
		"kvm7\n": "kvm7", "10.0.0.7": "10.0.0.7", "fd00::7": "fd00::7", "n3.example.org": "n3.example.org",
		"": "", "<HOST/>": "", "<VM><NAME>n3</NAME></VM>": "", "<HOST><NAME>n3; reboot</NAME></HOST>": "", "n3 n4": "", "-": "", "--help": "",
	} {
		if got, err := HostName([]byte(input)); got != want || (err == nil) != (want != "") || err != nil && !errors.Is(err, ErrHost) {
			t.Errorf("%.40q: %q, %v", input, got, err)
		}
	}
}

func FuzzHostName(f *testing.F) {
	f.Add([]byte(hostXML))
	f.Add([]byte(base64.StdEncoding.EncodeToString([]byte(hostXML))))
	f.Add([]byte("kvm7"))
	f.Fuzz(func(t *testing.T, input []byte) {
		if name, err := HostName(input); err == nil && !isHostName(name) {
			t.Errorf("%q is a host", name)
		}
	})
}

// TestCharactersOfAHostName: the name appears in logs and messages, and comes from a container.
func TestCharactersOfAHostName(t *testing.T) {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:"
	for r := range rune(256) {
		if got := isHostName("n" + string(r)); got != strings.ContainsRune(allowed, r) {
			t.Errorf("%q is allowed: %t", r, got)
		}
	}
}

// TestPartlyDecodedInputIsNotUsed: neither the beginning of a name as base64, nor the beginning of a document.
func TestPartlyDecodedInputIsNotUsed(t *testing.T) {
	const name = "PEhP.example.org" // it begins with "<HO" in base64
	if got, err := HostName([]byte(name)); got != name || err != nil {
		t.Errorf("a name: %q, %v", got, err)
	}
	if got, err := HostName([]byte("<HOST><NAME>n3</NAME>")); !errors.Is(err, ErrHost) {
		t.Errorf("an incomplete document: %q, %v", got, err)
	}
}
