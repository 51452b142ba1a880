package main

import (
	"fmt"
	"strings"
)

// document is the least that a client can store in OpenNebula.
type document struct {
	ID, Type int
	Name     string
}

func (c *cloud) allocateDocument(call methodCall) (any, error) {
	t, err := parseTemplate(call.text(1))
	if err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	kind, err := call.number(2)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d := &document{ID: len(c.documents), Type: kind, Name: t.get("NAME")}
	if err := c.db.save("document", d.ID, d); err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	c.documents = append(c.documents, d)
	return d.ID, nil
}

func (c *cloud) documentList(call methodCall) (any, error) {
	kind, err := call.number(4)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, d := range c.documents {
		if d.Type == kind {
			fmt.Fprintf(&all, "<DOCUMENT><ID>%d</ID><NAME>%s</NAME></DOCUMENT>", d.ID, escape(d.Name))
		}
	}
	return "<DOCUMENT_POOL>" + all.String() + "</DOCUMENT_POOL>", nil
}
