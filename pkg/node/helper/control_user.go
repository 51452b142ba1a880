package helper

// retireAfter stops a helper once its Ceph user has been replaced, because its connection would fail after the user
// is deleted. It returns when the helper has exited at the latest.
func (c *Control) retireAfter(replaced <-chan struct{}, p *controlProcess) {
	select {
	case <-p.done:
	case <-replaced:
		c.mu.Lock()
		defer c.mu.Unlock()
		p.outdated = true
		c.endIfOutdated(p)
	}
}

// release records that a call has finished.
func (c *Control) release(p *controlProcess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.calls--
	c.endIfOutdated(p)
}

// endIfOutdated kills an outdated helper unless a call is in progress, which may be a fence. The caller holds the lock.
func (c *Control) endIfOutdated(p *controlProcess) {
	if p.outdated && p.calls == 0 {
		c.end(p)
	}
}
