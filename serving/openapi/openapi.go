// Package openapi serves an OpenAPI 3.1 description at /openapi.json. It describes each model's
// prediction request with that model's columns, so that tools can generate typed clients and forms.
package openapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/tidemill/tidemill/internal/model/predict"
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

type jsonObject = map[string]any

// maxModels limits the number of models in the document. Further models are called in the same way.
const maxModels = 200

func buildDocument(ctx context.Context, s *serving.Server) jsonObject {
	version := cmp.Or(s.Version(), "devel")
	paths, schemas := jsonObject{
		"/v1/models":              jsonObject{"get": describeOperation("models", "The models that are served", nil, jsonObject{"type": "object", "properties": jsonObject{"models": arraySchema(jsonObject{"type": "string"})}})},
		"/v1/topics/{topic}/rows": jsonObject{"post": appendOperation()},
		"/v2/health/ready":        jsonObject{"get": describeOperation("ready", "Whether the server is ready", nil, jsonObject{"type": "object", "properties": jsonObject{"ready": jsonObject{"type": "boolean"}}})},
	}, jsonObject{"Error": jsonObject{"type": "object", "properties": jsonObject{"error": jsonObject{"type": "string"}}, "required": []string{"error"}}}
	for i, name := range s.Models(ctx) {
		d, err := s.Describe(ctx, name, "")
		if err != nil || i >= maxModels {
			continue // the model has no version yet, or the document is full
		}
		id := modelNameToIdentifier(name)
		columns, needs := jsonObject{}, []string{}
		for _, f := range d.Takes() {
			columns[f.Name] = columnSchema(f)
		}
		for _, f := range d.Inputs {
			needs = append(needs, f.Name)
		}
		schemas[id+"_row"] = jsonObject{"type": "object", "properties": columns, "required": needs, "description": "A row of the model " + name + ". A missing value is null."}
		row, prediction := jsonObject{"$ref": "#/components/schemas/" + id + "_row"}, predictionSchema(d)
		paths["/v1/models/"+url.PathEscape(name)+":predict"] = jsonObject{"post": describeOperation("predict_"+id, "Predictions of "+name,
			jsonObject{"type": "object", "properties": jsonObject{"instances": jsonObject{"type": "array", "items": row, "minItems": 1, "maxItems": d.MaxRows}}, "required": []string{"instances"}},
			jsonObject{"type": "object", "properties": jsonObject{"predictions": arraySchema(prediction)}, "required": []string{"predictions"}})}
		paths["/v2/models/"+url.PathEscape(name)] = jsonObject{"get": describeOperation("metadata_"+id, "The columns of "+name+", in the Open Inference Protocol", nil, jsonObject{"type": "object"})}
	}
	return jsonObject{
		"openapi": "3.1.0", "info": jsonObject{"title": "Tidemill", "version": version}, "servers": []jsonObject{{"url": "."}}, "paths": paths,
		"components": jsonObject{"schemas": schemas, "securitySchemes": jsonObject{"token": jsonObject{"type": "http", "scheme": "bearer"}}},
		"security":   []jsonObject{{}, {"token": []string{}}},
	}
}

// predictionSchema returns the JSON schema of the answer for one row. It is an object if the model has several outputs.
func predictionSchema(d *serving.Description) jsonObject {
	prediction := jsonObject{"type": "number"}
	if len(d.Output.Shape) > 1 {
		prediction = arraySchema(prediction)
	}
	if len(d.Further) == 0 || d.Further[0].Name == predict.SeriesOutput { // a forecast answers with plain numbers
		return prediction
	}
	outputs := jsonObject{d.Output.Name: prediction}
	for _, f := range d.Further {
		outputs[f.Name] = columnSchema(f)
	}
	return jsonObject{"type": "object", "properties": outputs, "required": []string{d.Output.Name}}
}

// describeOperation describes an operation by the schemas of its request body (nil if it has none) and its response.
func describeOperation(id, summary string, body, answer jsonObject) jsonObject {
	as := func(schema jsonObject) jsonObject {
		return jsonObject{"application/json": jsonObject{"schema": schema}}
	}
	refused := jsonObject{"description": "The request was refused; the body gives the reason", "content": as(jsonObject{"$ref": "#/components/schemas/Error"})}
	o := jsonObject{"operationId": id, "summary": summary, "responses": jsonObject{"200": jsonObject{"description": "The answer", "content": as(answer)}, "default": refused}}
	if body != nil {
		o["requestBody"] = jsonObject{"required": true, "content": as(body)}
	}
	return o
}

// appendOperation describes the route that appends rows to a topic.
func appendOperation() jsonObject {
	text, count := jsonObject{"type": "string"}, jsonObject{"type": "integer"}
	o := describeOperation("append", "Append rows to a topic, which is created if necessary", nil, jsonObject{
		"type": "object", "required": []string{"topic", "rows", "skipped"},
		"properties": jsonObject{"topic": text, "rows": count, "skipped": count, "bad": count, "notices": arraySchema(text)},
	})
	parameter := func(in, name, description string, schema jsonObject) jsonObject {
		return jsonObject{"in": in, "name": name, "description": description, "schema": schema, "required": in == "path"}
	}
	o["parameters"] = []jsonObject{
		parameter("path", "topic", "The name of the topic", text),
		parameter("header", "Idempotency-Key", "A repeated request with the same key adds nothing", jsonObject{"type": "string", "minLength": 1, "maxLength": 512}),
		parameter("query", "key", "Rows with equal values in this column go to the same partition", text),
		parameter("query", "partitions", "The number of partitions of a new topic", jsonObject{"type": "integer", "minimum": 1}),
		parameter("query", "dates", "The order of dates such as 03/04/2026", jsonObject{"type": "string", "enum": []string{"dmy", "mdy"}}),
		parameter("query", "decimal", "The decimal mark of numbers in CSV", jsonObject{"type": "string", "enum": []string{".", ","}}),
		parameter("query", "dead-letter", "Store the good rows, and send malformed ones to the topic TOPIC.rejected", jsonObject{"type": "boolean"}),
		parameter("query", "rows", "The member of a JSON object that holds the list of rows", text),
	}
	o["requestBody"] = jsonObject{"required": true, "content": jsonObject{
		"application/json":          jsonObject{"schema": arraySchema(jsonObject{"type": "object", "additionalProperties": true})},
		"application/x-ndjson":      jsonObject{"schema": text},
		"text/csv":                  jsonObject{"schema": text},
		"text/tab-separated-values": jsonObject{"schema": text},
	}}
	return o
}

func arraySchema(of jsonObject) jsonObject { return jsonObject{"type": "array", "items": of} }

// columnSchema returns the JSON schema of a column's values.
func columnSchema(f serving.Field) jsonObject {
	kind := "number"
	switch {
	case f.Unit != "":
		return jsonObject{"type": []string{"string", "null"}, "description": "a time, such as 2026-03-03T10:00:00Z"}
	case f.Datatype == "BYTES":
		kind = "string"
	case f.Datatype == "BOOL":
		kind = "boolean"
	case f.Datatype == "INT64" || f.Datatype == "UINT64":
		kind = "integer"
	}
	if len(f.Shape) > 1 {
		return jsonObject{"type": []string{"array", "null"}, "items": jsonObject{"type": kind}}
	}
	return jsonObject{"type": []string{kind, "null"}}
}

// modelNameToIdentifier converts a model's name to an identifier for schemas and generated code. It escapes dots, dashes and
// underscores, so that different names give different identifiers.
func modelNameToIdentifier(name string) string {
	return strings.NewReplacer("_", "__", "-", "_d", ".", "_p").Replace(name)
}
