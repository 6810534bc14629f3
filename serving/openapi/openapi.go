// Package openapi serves an OpenAPI 3.1 description at /openapi.json. It describes each model's
// prediction request with that model's columns, so that tools can generate typed clients and forms.
package openapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/tidemill/tidemill/serving"
)

// New returns the protocol for a server.
func New(s *serving.Server) serving.Protocol {
	return serving.Protocol{Routes: []serving.Route{{
		Method: http.MethodGet, Path: "/openapi.json", Verb: serving.Describe,
		Handle: func(w http.ResponseWriter, r *http.Request) {
			serving.Respond(w, http.StatusOK, buildDocument(r.Context(), s))
		},
	}}}
}

type object = map[string]any

// maxModels limits the number of models in the document. Further models are called in the same way.
const maxModels = 200

func buildDocument(ctx context.Context, s *serving.Server) object {
	version := cmp.Or(s.Version(), "devel")
	paths, schemas := object{
		"/v1/models":              object{"get": operation("models", "The models that are served", nil, object{"type": "object", "properties": object{"models": arraySchema(object{"type": "string"})}})},
		"/v1/topics/{topic}/rows": object{"post": appendOperation()},
		"/v2/health/ready":        object{"get": operation("ready", "Whether the server is ready", nil, object{"type": "object", "properties": object{"ready": object{"type": "boolean"}}})},
	}, object{"Error": object{"type": "object", "properties": object{"error": object{"type": "string"}}, "required": []string{"error"}}}
	for i, name := range s.Models(ctx) {
		d, err := s.Describe(ctx, name, "")
		if err != nil || i >= maxModels {
			continue // the model has no version yet, or the document is full
		}
		id := identifier(name)
		columns, needs := object{}, []string{}
		for _, f := range d.Takes() {
			columns[f.Name] = columnSchema(f)
		}
		for _, f := range d.Inputs {
			needs = append(needs, f.Name)
		}
		schemas[id+"_row"] = object{"type": "object", "properties": columns, "required": needs, "description": "A row of the model " + name + ". A missing value is null."}
		row, prediction := object{"$ref": "#/components/schemas/" + id + "_row"}, object{"type": "number"}
		if len(d.Output.Shape) > 1 {
			prediction = arraySchema(prediction)
		}
		paths["/v1/models/"+url.PathEscape(name)+":predict"] = object{"post": operation("predict_"+id, "Predictions of "+name,
			object{"type": "object", "properties": object{"instances": object{"type": "array", "items": row, "minItems": 1, "maxItems": d.MaxRows}}, "required": []string{"instances"}},
			object{"type": "object", "properties": object{"predictions": arraySchema(prediction)}, "required": []string{"predictions"}})}
		paths["/v2/models/"+url.PathEscape(name)] = object{"get": operation("metadata_"+id, "The columns of "+name+", in the Open Inference Protocol", nil, object{"type": "object"})}
	}
	return object{
		"openapi": "3.1.0", "info": object{"title": "Tidemill", "version": version}, "servers": []object{{"url": "."}}, "paths": paths,
		"components": object{"schemas": schemas, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
		"security":   []object{{}, {"token": []string{}}},
	}
}

// operation describes an operation by the schemas of its request body (nil if it has none) and its response.
func operation(id, summary string, body, answer object) object {
	as := func(schema object) object { return object{"application/json": object{"schema": schema}} }
	refused := object{"description": "The request was refused; the body gives the reason", "content": as(object{"$ref": "#/components/schemas/Error"})}
	o := object{"operationId": id, "summary": summary, "responses": object{"200": object{"description": "The answer", "content": as(answer)}, "default": refused}}
	if body != nil {
		o["requestBody"] = object{"required": true, "content": as(body)}
	}
	return o
}

// appendOperation describes the route that appends rows to a topic.
func appendOperation() object {
	text, count := object{"type": "string"}, object{"type": "integer"}
	o := operation("append", "Append rows to a topic, which is created if necessary", nil, object{
		"type": "object", "required": []string{"topic", "rows", "skipped"},
		"properties": object{"topic": text, "rows": count, "skipped": count, "notices": arraySchema(text)},
	})
	parameter := func(in, name, description string, schema object) object {
		return object{"in": in, "name": name, "description": description, "schema": schema, "required": in == "path"}
	}
	o["parameters"] = []object{
		parameter("path", "topic", "The name of the topic", text),
		parameter("header", "Idempotency-Key", "A repeated request with the same key adds nothing", object{"type": "string", "minLength": 1, "maxLength": 512}),
		parameter("query", "key", "Rows with equal values in this column go to the same partition", text),
		parameter("query", "partitions", "The number of partitions of a new topic", object{"type": "integer", "minimum": 1}),
		parameter("query", "dates", "The order of dates such as 03/04/2026", object{"type": "string", "enum": []string{"dmy", "mdy"}}),
		parameter("query", "decimal", "The decimal mark of numbers in CSV", object{"type": "string", "enum": []string{".", ","}}),
	}
	o["requestBody"] = object{"required": true, "content": object{
		"application/json":          object{"schema": arraySchema(object{"type": "object", "additionalProperties": true})},
		"application/x-ndjson":      object{"schema": text},
		"text/csv":                  object{"schema": text},
		"text/tab-separated-values": object{"schema": text},
	}}
	return o
}

func arraySchema(of object) object { return object{"type": "array", "items": of} }

// columnSchema returns the JSON schema of a column's values.
func columnSchema(f serving.Field) object {
	kind := "number"
	switch {
	case f.Unit != "":
		return object{"type": []string{"string", "null"}, "description": "a time, such as 2026-03-03T10:00:00Z"}
	case f.Datatype == "BYTES":
		kind = "string"
	case f.Datatype == "BOOL":
		kind = "boolean"
	case f.Datatype == "INT64" || f.Datatype == "UINT64":
		kind = "integer"
	}
	if len(f.Shape) > 1 {
		return object{"type": []string{"array", "null"}, "items": object{"type": kind}}
	}
	return object{"type": []string{kind, "null"}}
}

// identifier converts a model's name to an identifier for schemas and generated code. It escapes dots, dashes and
// underscores, so that different names give different identifiers.
func identifier(name string) string {
	return strings.NewReplacer("_", "__", "-", "_d", ".", "_p").Replace(name)
}
