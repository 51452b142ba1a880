package oned

import (
	"slices"
	"strings"
	"testing"
)

const (
	twoHosts = `<HOST_POOL><HOST><ID>3</ID><NAME>kvm7.example.org</NAME><STATE>2</STATE><VM_MAD>kvm</VM_MAD><CLUSTER_ID>100</CLUSTER_ID>` +
		`<HOST_SHARE><MEM_USAGE>1024</MEM_USAGE><CPU_USAGE>150</CPU_USAGE><MAX_MEM>4096</MAX_MEM><MAX_CPU>800</MAX_CPU>` +
		`<DATASTORES><DS><ID>0</ID></DS><DS><ID>100</ID></DS></DATASTORES><PCI_DEVICES><PCI><VENDOR>10de</VENDOR><DEVICE>1eb8</DEVICE></PCI></PCI_DEVICES></HOST_SHARE>` +
		`<VMS><ID>4</ID><ID>11</ID></VMS><TEMPLATE><NAME>other</NAME><HYPERVISOR>kvm</HYPERVISOR><RACK><![CDATA[row/2]]></RACK><TAG>a</TAG><TAG>b</TAG>` +
		`<SPEED>2.5</SPEED><OFFSET>+5</OFFSET><BYTES>5000000000</BYTES><RATE>1e3</RATE><SLOT>x</SLOT><SLOT>7</SLOT><ROOM>]é</ROOM>` +
		`<KEEPONE_LOST>yes</KEEPONE_LOST><KEEPONE_AGENT_RESTART>yes</KEEPONE_AGENT_RESTART></TEMPLATE><MONITORING/></HOST>` +
		`<HOST><ID>4</ID><NAME>new</NAME><STATE>0</STATE><CLUSTER_ID>0</CLUSTER_ID><HOST_SHARE/><VMS/><TEMPLATE/><MONITORING/></HOST></HOST_POOL>`
	clusters = `<CLUSTER_POOL><CLUSTER><ID>100</ID><TEMPLATE><ZONE>cellar</ZONE></TEMPLATE></CLUSTER></CLUSTER_POOL>`
)

func firstOffer(t testing.TB) Offer {
	t.Helper()
	all, err := parseOffers(twoHosts, clusters, nil)
	if err != nil || len(all) != 2 || all[1].Lost || all[1].RestartsAgent {
		t.Fatalf("%+v, %v", all, err)
	}
	return all[0]
}

func TestOffers(t *testing.T) {
	if o := firstOffer(t); o.ID != 3 || o.Free != (Size{3072, 650}) || !o.Lost || !o.RestartsAgent || o.Cluster != 100 || o.Driver != "kvm" || !slices.Equal(o.VMs, []int{4, 11}) {
		t.Errorf("%+v", o)
	}
}

func TestDefaultsOfAHostOverrideThoseOfItsCluster(t *testing.T) {
	all, err := parseOffers(
		`<HOST_POOL><HOST><CLUSTER_ID>1</CLUSTER_ID><TEMPLATE><OS><FIRMWARE>UEFI</FIRMWARE></OS></TEMPLATE></HOST></HOST_POOL>`,
		`<CLUSTER_POOL><CLUSTER><ID>1</ID><TEMPLATE><OS><FIRMWARE>BIOS</FIRMWARE></OS><TPM><MODEL>tpm-crb</MODEL></TPM></TEMPLATE></CLUSTER></CLUSTER_POOL>`, nil)
	if err != nil || all[0].Firmware != "UEFI" || all[0].TPM != "tpm-crb" {
		t.Errorf("%+v, %v", all, err)
	}
}

// requirementResults are the results of OpenNebula 7.4's own parser for the first of twoHosts.
var requirementResults = map[string]struct{ met, unmet []string }{
	"operators": {
		met: []string{
			"", `(CLUSTER_ID = 100) & !(PIN_POLICY = PINNED)`, `ID="3"`, `ZONE = cellar`, `TAG @> b`, `MAX_CPU > 799 & MEM_USAGE < 2000`,
			`ID = 9 | ID = 3`, `ID ! = 4`, `!ID = 4 & ID = 3`,
		},
		unmet: []string{`NAME = other`, `MISSING != 1`, `MISSING != x`, `TAG = b`, `RACK = ""`, `RACK != ""`, `ID = 3 | ID = 4 & ID = 5`},
	},
	"skipped characters": {
		met:   []string{`HYPERVISOR = 'kvm'`, `ID = 3;`, "ID = 3\n& $ID = 3", `HYPERVISOR = "kvm`, `ID !;= 4`, `;`},
		unmet: []string{`HYPERVISOR = 'lxc'`, `HYPERVISOR != 'kvm'`},
	},
	"paths": {
		met: []string{
			`"/HOST/TEMPLATE/HYPERVISOR" = kvm`, `"/HOST/TEMPLATE/NAME" = other`, `"DS/ID" @> 100`, `"VMS/ID" @> 4`, `"/HOST/ID" = 3`,
			`"PCI_DEVICES/*/VENDOR" = "10de"`, `"/HOST/CLUSTER_TEMPLATE/ZONE" = cellar`, `PCI_DEVICES = "*1eb8*"`,
		},
		unmet: []string{`!("VMS/ID" @> 4)`, `"DS/ID" = 100`, `"/HOST/HYPERVISOR" = kvm`, `"DS/MISSING" != 1`},
	},
	"numbers": {
		met: []string{
			`SPEED > 2.1`, `SPEED = 2`, `SPEED = 2.50000001`, `OFFSET = 5`, `OFFSET > 4.5`, `RATE = 1`, `RATE = 1000.0`, `SLOT = 7`,
			`ID = 4294967299`, `BYTES > 4000000000.0`, `ID > -1`,
		},
		unmet: []string{`SPEED > 2`, `RACK > 1`, `BYTES > 1`, `BYTES != 1`, `MAX_MEM < 4294967296`},
	},
	"patterns": {
		met: []string{
			`NAME = "kvm*"`, `RACK = "r*2"`, `NAME = "kvm[!0-6]*"`, `NAME = "kvm[[:digit:]].*"`, `NAME = "*.*.org*"`, `ROOM = "[]]??"`,
			`RACK = "row[/-]2"`, `NAME = "\kvm*"`,
		},
		unmet: []string{`NAME = kvm`, `NAME = "kvm[^7]*"`, `ROOM = "]?"`, `NAME = "kvm\*"`, `NAME != "*"`},
	},
	"VMs of the host": {
		met:   []string{`CURRENT_VMS = 11`, `CURRENT_VMS != 5`, `CURRENT_VMS != "4"`},
		unmet: []string{`CURRENT_VMS != 4`, `CURRENT_VMS = 5`, `CURRENT_VMS = "4"`, `CURRENT_VMS @> 4`},
	},
}

func TestRequirementsAgreeWithTheScheduler(t *testing.T) {
	o := firstOffer(t)
	for topic, results := range requirementResults {
		for _, text := range slices.Concat(results.met, results.unmet) {
			want := slices.Contains(results.met, text)
			if met, err := o.Meets(text); met != want || err != nil {
				t.Errorf("%s: %s: %t, %v, want %t", topic, text, met, err, want)
			}
		}
	}
}

func TestRequirementsThatAreNotUnderstoodAreErrors(t *testing.T) {
	o := firstOffer(t)
	for _, text := range []string{
		`ID =`, `(ID = 3`, `ID = 3)`, `ID == 3`, `ID = 3 && ID = 3`, `NAME > x`, `ID = 3 | ä`, `ID = +3`, `ID @ 3`, strings.Repeat("(", 20000),
		`"//ID" = 3`, `"DS[ID=100]/ID" = 100`, `"/VM/ID" = 3`, `"../ID" = 3`, `"ID|NAME" = 3`, `"" = 3`,
		`CURRENT_VMS > 3`, `CURRENT_VMS = 4.0`,
		`NAME = "kvm[7"`, `NAME = "kvm\"`, `NAME = "[[:vowel:]]*"`, `NAME = "[[=k=]]*"`, `MISSING = "[a-[.z.]]"`,
	} {
		for _, form := range []string{text, "!(" + text + ")", "ID = 3 | " + text} {
			if met, err := o.Meets(form); met || err == nil {
				t.Errorf("%.40s: %t, %v", form, met, err)
			}
		}
	}
}

func TestRequirementsSeeVMsThatWereJustPlaced(t *testing.T) {
	o := firstOffer(t)
	o.VMs = append(o.VMs, 9)
	for _, text := range []string{`CURRENT_VMS = 9`, `"VMS/ID" @> 9`, `"/HOST/VMS/ID" @> 9`} {
		if met, err := o.Meets(text); !met || err != nil {
			t.Errorf("%s: %t, %v", text, met, err)
		}
	}
}

func TestRequirementsOfAnOfferWithOnlyAttributes(t *testing.T) {
	o := Offer{Host: Host{VMs: []int{9}}, Attributes: map[string][]string{"RACK": {"2"}, "FREE_CPU": {"70"}}}
	if met, err := o.Meets(`RACK = 2 & FREE_CPU > 60 & "VMS/ID" @> 9 & !(PIN_POLICY = PINNED)`); !met || err != nil {
		t.Errorf("attributes: %t, %v", met, err)
	}
	if met, err := o.Meets(`!("DS/ID" @> 100)`); met || err == nil {
		t.Errorf("path: %t, %v", met, err)
	}
}

func FuzzRequirements(f *testing.F) {
	o := firstOffer(f)
	for _, results := range requirementResults {
		for _, text := range slices.Concat(results.met, results.unmet) {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		met, err := o.Meets(text)
		if met && err != nil {
			t.Errorf("%q is met, and wrong: %v", text, err)
		}
		negated := "!(" + text + ")"
		if err != nil || !requirementToken.MatchString(text) || len(negated) > maxRequirement {
			return
		}
		if opposite, err := o.Meets(negated); opposite == met || err != nil {
			t.Errorf("%q is %t, and its negation is %t, %v", text, met, opposite, err)
		}
	})
}
