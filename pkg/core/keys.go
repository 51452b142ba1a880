package core

// publicKeySize is the size of an X25519 and of an Ed25519 public key.
const publicKeySize = 32

// PublicKeys returns the keys of a member as Join and Node store them: the public key of its
// heartbeats and that of its certificate.
func PublicKeys(heartbeat, certificate []byte) []byte {
	return append(append([]byte{}, heartbeat...), certificate...)
}

// CertificateKey returns the public key of the member's certificate. It returns nil if State does
// not have it, because the member joined below level 8 and the upgrade was not finalised since.
func (n Node) CertificateKey() []byte {
	if len(n.PublicKey) != 2*publicKeySize {
		return nil
	}
	return n.PublicKey[publicKeySize:]
}

// addCertificateKeys adds the certificate's key to each member that only has a heartbeat key.
func (n *nextState) addCertificateKeys(keys map[NodeName][]byte) {
	for name, key := range keys {
		if node, ok := n.Nodes[name]; ok && len(node.PublicKey) == publicKeySize && len(key) == publicKeySize {
			node.PublicKey = PublicKeys(node.PublicKey, key)
			n.Nodes[name] = node
		}
	}
}

// lacksCertificateKey reports whether addCertificateKeys would add a key.
func (s *State) lacksCertificateKey(keys map[NodeName][]byte) bool {
	for name := range keys {
		if node, ok := s.Nodes[name]; ok && node.CertificateKey() == nil {
			return true
		}
	}
	return false
}

// memberWithoutKey returns a member whose certificate's key is neither in State nor in keys, or "".
func (s *State) memberWithoutKey(keys map[NodeName][]byte) NodeName {
	for _, name := range s.NodeNames() {
		if s.Nodes[name].CertificateKey() == nil && len(keys[name]) != publicKeySize {
			return name
		}
	}
	return ""
}
