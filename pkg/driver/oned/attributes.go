package oned

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ErrNoMonitoringData means that a requirement needs monitoring data which oned did not return. The next
// call of Offers may get it.
var ErrNoMonitoringData = errors.New("the monitoring data of the hosts is unavailable")

// searchedSections are the elements of a host in which the scheduler searches for an attribute.
var searchedSections = [][]string{
	{},
	{"HOST_SHARE"},
	{"HOST_SHARE", "DATASTORES"},
	{"TEMPLATE"},
	{"MONITORING", "CAPACITY"},
	{"MONITORING", "SYSTEM"},
	{"CLUSTER_TEMPLATE"},
}

// searchPaths returns the paths below HOST that a relative path stands for.
func searchPaths(relative ...string) [][]string {
	var paths [][]string
	for _, section := range searchedSections {
		paths = append(paths, slices.Concat(section, relative))
	}
	return paths
}

var (
	plainName = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)
	// monitoredName matches what monitord stores in MONITORING/CAPACITY and MONITORING/SYSTEM.
	monitoredName = regexp.MustCompile(`^((FREE|USED)_(CPU|MEMORY)|CPU_SPEED|NET[RT]X(_BW)?)(_FORECAST(_FAR)?)?$`)
)

// values returns the values of an attribute or a path, in the order of the host's XML. The scheduler reads a
// name as XPath. Anything but element names and * between single slashes is an error here.
func (o Offer) values(name string) ([]string, error) {
	relative, isAbsolute := strings.CutPrefix(name, "/HOST/")
	steps := strings.Split(relative, "/")
	for _, step := range steps {
		if step != anyName && !plainName.MatchString(step) {
			return nil, fmt.Errorf("keepone does not evaluate the path %q, only simple ones such as /HOST/TEMPLATE/ARCH or DS/ID", name)
		}
	}
	if o.monitoringErr != nil && mayBeMonitored(steps) {
		return nil, fmt.Errorf("%w: %w", ErrNoMonitoringData, o.monitoringErr)
	}
	if plainName.MatchString(name) {
		return o.Attributes[name], nil
	}
	var values []string
	if relative == "VMS/ID" { // unlike the document, o.VMs includes the VMs that the caller has just placed
		for _, vm := range o.VMs {
			values = append(values, strconv.Itoa(vm))
		}
		return values, nil
	}
	if o.document == nil {
		return nil, fmt.Errorf("the path %q needs the XML of host %s, which is unavailable", name, o.Name)
	}
	paths := searchPaths(steps...)
	if isAbsolute {
		paths = [][]string{steps}
	}
	for _, found := range o.document.find(paths) {
		values = append(values, found.content())
	}
	return values, nil
}

// mayBeMonitored reports whether a path can lead to monitoring data.
func mayBeMonitored(steps []string) bool {
	return steps[0] == "MONITORING" || steps[0] == anyName || monitoredName.MatchString(steps[0])
}
