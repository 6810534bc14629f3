package chart

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
)

// searchScript adds a text box that filters the choices of a report.
//
//go:embed search.js
var searchScript string

// maxChoicesWithoutSearch is the number of series that a reader finds at a glance. Mail filters may refuse a file with a
// script, so only a report with more series has one.
const maxChoicesWithoutSearch = 10

// policyAndScript returns the Content Security Policy of a report with these figures, and the element to put after them.
func policyAndScript(figures []Figure) (csp, script string) {
	choices := 0
	for i := range figures {
		if figures[i].Choice != "" {
			choices++
		}
	}
	if choices <= maxChoicesWithoutSearch {
		return policy, ""
	}
	sum := sha256.Sum256([]byte(searchScript))
	return policy + "; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'", "<script>" + searchScript + "</script>"
}
