package core

import "slices"

// OpenNebulaPort is the default port of OpenNebula's API.
const OpenNebulaPort = 2633

// LogsIn reports whether keepone calls OpenNebula's API with the settings of this probe.
func (p ProbeSpec) LogsIn() bool { return p.Kind == "opennebula" }

// AwaitsOpenNebula reports whether this is the probe of a container in which OpenNebula may not be installed yet.
// keepone replaces it when OpenNebula first responds.
func (p ProbeSpec) AwaitsOpenNebula() bool { return p.Kind == "tcp" && p.Port == OpenNebulaPort }

// HasLogin reports whether keepone calls the API of an OpenNebula in the service.
func (s ServiceSpec) HasLogin() bool { return slices.ContainsFunc(s.Probes, ProbeSpec.LogsIn) }

// IsFrontEnd reports whether the service is a front-end of OpenNebula: it has a probe of oned. Only its
// container may ask keepone to fence hosts.
func (s ServiceSpec) IsFrontEnd() bool {
	return slices.ContainsFunc(s.Probes, func(p ProbeSpec) bool { return p.LogsIn() || p.Kind == "raftstatus" })
}

// mayBeFrontEnd reports whether the service is a front-end, or is meant to become one.
func (s ServiceSpec) mayBeFrontEnd() bool {
	return s.IsFrontEnd() || slices.ContainsFunc(s.Probes, ProbeSpec.AwaitsOpenNebula)
}

// usesContainerLogin reports whether a probe leaves the login to the container. Older versions refuse such a document.
func (s *Spec) usesContainerLogin() bool {
	lacksUser := func(p ProbeSpec) bool { return p.LogsIn() && p.User == "" }
	return slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool { return slices.ContainsFunc(svc.Probes, lacksUser) })
}
