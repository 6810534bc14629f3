package spec

import (
	"reflect"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/parser"
)

// A colon within an unquoted value is part of the value, also within braces.
func TestColonsInFlowValues(t *testing.T) {
	for text, same := range map[string]string{
		`k: {brokers: [broker:9092]}`:                    `k: {brokers: ["broker:9092"]}`,
		`k: {brokers: [a:1, 10.0.0.1:9092 ], format: x}`: `k: {brokers: ["a:1", "10.0.0.1:9092"], format: x}`,
		`k: {brokers: a:1, registry: http://r:8081/x}`:   `k: {brokers: "a:1", registry: "http://r:8081/x"}`,
		`k: {from: 2026-01-02T03:04:05+01:00}`:           `k: {from: "2026-01-02T03:04:05+01:00"}`,
		`k: [{expr: a::int + 1, name: b}, c:d]`:          `k: [{expr: "a::int + 1", name: b}, "c:d"]`,
		`k: {where: t > '12:30' AND x, a: [b: c]}`:       `k: {where: "t > '12:30' AND x", a: [{b: c}]}`,
		"k: {a: [b:1,\n  c:2],\n  d: e:f}\ng: h:i":       `{k: {a: ["b:1", "c:2"], d: "e:f"}, g: "h:i"}`,
		`k: {a:1, "b":2}`:                                `k: {a: 1, b: 2}`,
	} {
		var got, want any
		file, err := parser.Parse(tokenize(text), 0)
		if err == nil {
			err = yaml.NodeToValue(file.Docs[0].Body, &got)
		}
		if other := yaml.Unmarshal([]byte(same), &want); err != nil || other != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as %v, %v; want %v, %v", text, got, err, want, other)
		}
	}
}
