package main

import "fmt"

// The system datastores.
const (
	// localDatastore comes with each OpenNebula. It is disabled, so the scheduler does not use it.
	localDatastore = 0
	// sharedDatastore is on Ceph, and all hosts reach it.
	sharedDatastore = 100
)

var transferDrivers = map[int]string{localDatastore: "ssh", sharedDatastore: "ceph"}

var datastores = fmt.Sprintf("<DATASTORE_POOL>"+
	"<DATASTORE><ID>%d</ID><NAME>system</NAME><TM_MAD><![CDATA[ssh]]></TM_MAD><TYPE>1</TYPE><STATE>1</STATE>"+
	"<TEMPLATE><SHARED><![CDATA[NO]]></SHARED></TEMPLATE></DATASTORE>"+
	"<DATASTORE><ID>%d</ID><NAME>ceph_system</NAME><TM_MAD><![CDATA[ceph]]></TM_MAD><TYPE>1</TYPE><STATE>0</STATE>"+
	"<TEMPLATE><SHARED><![CDATA[YES]]></SHARED><POOL_NAME><![CDATA[%s]]></POOL_NAME>"+
	"<CEPH_USER><![CDATA[libvirt]]></CEPH_USER><BRIDGE_LIST><![CDATA[192.0.2.1 192.0.2.2]]></BRIDGE_LIST></TEMPLATE></DATASTORE>"+
	"</DATASTORE_POOL>", localDatastore, sharedDatastore, vmPool)

// datastoreOf returns the datastore of a manual deployment. If the call names none, oned takes the system
// datastore with the lowest ID, even a disabled one.
func datastoreOf(call methodCall, i int) (int, error) {
	id, err := call.number(i)
	switch {
	case i >= len(call.Params), id == -1:
		return localDatastore, nil
	case err != nil:
		return 0, err
	case transferDrivers[id] == "":
		return 0, noObject("datastore", id)
	}
	return id, nil
}
