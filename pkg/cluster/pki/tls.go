package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The protocols on TCP port 7480. ALPN selects one.
const (
	ProtoRaft = "keepone-raft/1"
	ProtoNode = "keepone-node/1"
	ProtoJoin = "keepone-join/1" // the only one without a client certificate
)

// ServerConfig allows only TLS 1.3. Raft and the node protocol need a certificate of the cluster's
// CA. Join needs none, because the new node has a token. Connections without one of these protocols
// are refused.
func (id *Identity) ServerConfig() *tls.Config {
	open := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{id.withCA()}, NextProtos: []string{ProtoJoin},
		SessionTicketsDisabled: true,
	}
	mutual := open.Clone()
	mutual.NextProtos = []string{ProtoRaft, ProtoNode}
	mutual.Certificates = []tls.Certificate{id.withVouchers()}
	mutual.ClientAuth = tls.RequireAnyClientCert // VerifyConnection checks it; the library would use the wall clock
	mutual.VerifyConnection = func(cs tls.ConnectionState) error {
		_, err := id.peer(cs, x509.ExtKeyUsageClientAuth)
		return err
	}
	front := mutual.Clone()
	front.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Equal(hello.SupportedProtos, []string{ProtoJoin}) {
			return open, nil
		}
		if len(hello.SupportedProtos) == 0 {
			return nil, fmt.Errorf("no protocol requested: %w", ErrPeer)
		}
		return mutual, nil
	}
	return front
}

// ClientConfig is for a connection to peer. It accepts only peer's certificate.
func (id *Identity) ClientConfig(peer core.NodeName, proto string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{id.withVouchers()}, NextProtos: []string{proto},
		ServerName:         string(peer),
		InsecureSkipVerify: true, // VerifyConnection checks chain and name; the library would use the wall clock
		VerifyConnection: func(cs tls.ConnectionState) error {
			is, err := id.peer(cs, x509.ExtKeyUsageServerAuth)
			if err == nil && is.Name != peer {
				err = fmt.Errorf("it is %q, not %q: %w", is.Name, peer, ErrPeer)
			}
			return err
		},
	}
}

// Peer returns the other end as its certificates describe it. The Roster decides whether that is a
// member.
func (id *Identity) Peer(cs tls.ConnectionState) (Peer, error) {
	usage := x509.ExtKeyUsageClientAuth // a node certificate has both usages
	return id.peer(cs, usage)
}

func (id *Identity) peer(cs tls.ConnectionState, usage x509.ExtKeyUsage) (Peer, error) {
	if len(cs.PeerCertificates) == 0 {
		return Peer{}, fmt.Errorf("no certificate: %w", ErrPeer)
	}
	leaf := cs.PeerCertificates[0]
	if err := verify(id.pool, id.ca, leaf, usage); err != nil {
		return Peer{}, err
	}
	name, err := nameOf(leaf)
	if err != nil {
		return Peer{}, err
	}
	vouchers := cs.PeerCertificates[1:]
	return Peer{Name: name, Key: keyOf(leaf), vouchers: vouchers[:min(len(vouchers), maxVouchers)]}, nil
}

// withVouchers adds the vouchers, for members that don't know this one yet.
func (id *Identity) withVouchers() tls.Certificate {
	c := id.cert
	c.Certificate = append([][]byte{id.cert.Certificate[0]}, id.vouchers...)
	return c
}

// withCA adds the CA, so that a new node can compare it with the fingerprint in its token.
func (id *Identity) withCA() tls.Certificate {
	c := id.cert
	c.Certificate = [][]byte{id.cert.Certificate[0], id.ca.Raw}
	return c
}
