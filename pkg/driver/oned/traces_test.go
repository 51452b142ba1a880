package oned

import (
	"fmt"
	"testing"
)

func TestTracesAreThoseOfTheVMAlone(t *testing.T) {
	const document = `<VM><ID>7</ID><TEMPLATE>
<DISK><DISK_ID>0</DISK_ID><TYPE>FILE</TYPE></DISK>
<DISK><DISK_ID>1</DISK_ID><TYPE>FILE</TYPE><SHAREABLE>YES</SHAREABLE></DISK>
<DISK><DISK_ID>2</DISK_ID><TYPE>CDROM</TYPE><READONLY>YES</READONLY></DISK>
<DISK><DISK_ID>3</DISK_ID><TYPE>RBD</TYPE></DISK>
<NIC><BRIDGE>onebr1</BRIDGE><IP>192.0.2.7</IP><VROUTER_IP>192.0.2.1</VROUTER_IP><MAC>a</MAC><PHYDEV>eth1</PHYDEV><VLAN_ID>20</VLAN_ID><VN_MAD>802.1Q</VN_MAD></NIC>
<NIC><BRIDGE>onebr2</BRIDGE><IP6_GLOBAL>2001:db8::7</IP6_GLOBAL><MAC>b</MAC><PHYDEV>eth1</PHYDEV><VLAN_ID>5000</VLAN_ID><VN_MAD>vxlan</VN_MAD></NIC>
<NIC><BRIDGE>br0</BRIDGE><MAC>c</MAC></NIC>
</TEMPLATE><HISTORY_RECORDS><HISTORY><DS_ID>0</DS_ID></HISTORY><HISTORY><DS_ID>100</DS_ID></HISTORY></HISTORY_RECORDS></VM>`
	const want = "{[{192.0.2.7 a onebr1 eth1 20} {2001:db8::7 b onebr2  0}] [/srv/one/100/7/disk.0]}"
	if found, err := parseTraces(document, "/srv/one/"); err != nil || fmt.Sprint(found) != want {
		t.Errorf("found %v, %v", found, err)
	}
	if _, err := parseTraces("<HOST/>", "/srv/one"); err == nil {
		t.Error("a host is accepted as a VM")
	}
}
