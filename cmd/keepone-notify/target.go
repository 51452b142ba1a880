package main

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// target is a parsed URL.
type target struct {
	kind
	url *url.URL
}

// readTarget parses the URL of a target. The problem it returns quotes no part of the URL, which is a
// secret.
func readTarget(text string) (t target, problem string) {
	defer func() {
		if recover() != nil { // the library panics on empty values
			problem = "it can't be read" + form(t.kind)
		}
	}()
	if problem := copied(text); problem != "" {
		return t, problem
	}
	u, err := url.Parse(text)
	scheme, _, _ := strings.Cut(text, ":")
	scheme, inner, _ := strings.Cut(strings.ToLower(scheme), "+")
	k, known := kinds[scheme]
	isGenericHTTP := scheme == "generic" && (inner == "https" || inner == "http")
	switch {
	case !known:
		return t, "it must begin with the kind of service: " + beginnings()
	case err != nil:
		return t, "it can't be read" + form(k) + ". Write special characters in a user, password or token as %XX: @ is %40, / is %2F, # is %23, % is %25"
	case inner != "" && !isGenericHTTP:
		return t, "it can't be read" + form(k)
	}
	t.kind = k
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || slices.ContainsFunc(append(slices.Concat(slices.Collect(maps.Values(query))...), u.Path, u.User.String()), unprintable) {
		return t, "it contains characters that are not allowed" + form(k)
	}
	if problem := k.missing(u, query); problem != "" {
		return t, problem + form(k)
	}
	u.Scheme = scheme
	maps.DeleteFunc(query, func(name string, _ []string) bool { return slices.Contains(k.ignored, strings.ToLower(name)) })
	switch scheme {
	case "generic":
		query = genericQuery(query, inner)
	case "smtp":
		query = smtpQuery(query)
	}
	u.RawQuery = query.Encode()
	t.url = u
	clone := *u
	err = k.check(&clone)
	if errors.Is(err, errAddress) {
		return t, err.Error() + form(k)
	}
	if err != nil || u.Host == "" {
		return t, "it can't be read, or has an unknown option" + form(k)
	}
	return t, ""
}

// copied returns what is wrong with a text that was copied from a web page or an example.
func copied(text string) string {
	switch {
	case strings.Contains(text, "…"):
		return "it contains the … of an example: write your own value there"
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }):
		return "it contains a space or an invisible character: delete it, or write a space as %20"
	}
	return ""
}

// beginnings lists the supported URL schemes.
func beginnings() string {
	var all []string
	for _, scheme := range slices.Sorted(maps.Keys(kinds)) {
		if scheme != "generic" {
			all = append(all, scheme+"://")
		}
	}
	return strings.Join(all, ", ") + ", or generic+https:// for any other webhook"
}

// missing returns what a URL lacks, or has too often.
func (k kind) missing(u *url.URL, query url.Values) string {
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return "its port must be a number from 1 to 65535"
		}
	}
	if password, _ := u.User.Password(); k.password && password == "" {
		return "it has no token"
	}
	for _, names := range k.single {
		name := names[len(names)-1]
		switch values := valuesOf(query, names); {
		case len(values) == 0:
			return fmt.Sprintf("%q is missing", name)
		case len(values) > 1:
			return fmt.Sprintf("%q may have one value only: write a [[notify]] for each recipient", name)
		}
	}
	return ""
}

func form(k kind) string {
	if k.example == "" {
		return ""
	}
	return ". Its form is " + k.example
}

func unprintable(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f })
}

// valuesOf returns the values of an option. Names are case-insensitive, and lists are comma-separated.
func valuesOf(query url.Values, names []string) []string {
	var all []string
	for name, values := range query {
		if slices.Contains(names, strings.ToLower(name)) {
			all = append(all, strings.FieldsFunc(strings.Join(values, ","), func(r rune) bool { return r == ',' })...)
		}
	}
	return all
}

// genericQuery adds what the library needs to send JSON, and to use HTTP without TLS.
func genericQuery(query url.Values, inner string) url.Values {
	query.Set("template", "json")
	if inner == "http" {
		query.Set("disabletls", "yes")
	}
	return query
}

// smtpQuery sets a timeout. It drops auth=login, which the library does not know: that method is used
// whenever the server has no PLAIN.
func smtpQuery(query url.Values) url.Values {
	maps.DeleteFunc(query, func(name string, values []string) bool {
		return strings.EqualFold(name, "auth") && strings.EqualFold(values[0], "login")
	})
	for name, values := range query {
		isAddress := slices.Contains([]string{"from", "fromaddress", "to", "toaddresses"}, strings.ToLower(name))
		if isAddress && !strings.Contains(values[0], "<") { // a query has turned the + of ops+cloud@example.org into a space
			query.Set(name, strings.ReplaceAll(strings.TrimSpace(values[0]), " ", "+"))
		}
	}
	if len(valuesOf(query, []string{"timeout"})) == 0 {
		query.Set("timeout", "20s")
	}
	return query
}

// check returns what is wrong with a URL, or "".
func check(text string) string {
	_, problem := readTarget(text)
	return problem
}
