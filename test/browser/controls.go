package main

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
)

// control is an element that a screen reader lets its user operate or jump to.
type control struct {
	Role string
	Name string
}

// roles are those of controls, headings and landmarks.
var roles = []string{
	"button", "link", "textbox", "combobox", "DisclosureTriangle", "heading", "main", "banner", "contentinfo", "region", "status", "alert",
}

// tree has the parts of Chromium's accessibility tree that are needed here. The types of chromedp
// refuse properties that newer versions of Chromium have.
type tree struct {
	Nodes []struct {
		Ignored bool  `json:"ignored"`
		Role    value `json:"role"`
		Name    value `json:"name"`
	} `json:"nodes"`
}

type value struct {
	Value any `json:"value"`
}

// controls returns the controls of the page from Chromium's accessibility tree.
func controls(ctx context.Context) (json.RawMessage, error) {
	var all tree
	err := chromedp.Do(ctx, chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		return t.Call(ctx, accessibility.GetFullAXTree.Method, nil, &all)
	}))
	if err != nil {
		return nil, err
	}
	var list []control
	for _, n := range all.Nodes {
		role, _ := n.Role.Value.(string)
		if name, _ := n.Name.Value.(string); !n.Ignored && slices.Contains(roles, role) {
			list = append(list, control{role, name})
		}
	}
	return json.Marshal(list)
}
