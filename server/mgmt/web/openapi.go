package web

import (
	"errors"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

type object = map[string]any

// A description collects the named schemas of an OpenAPI document.
type description struct {
	schemas map[string]*jsonschema.Schema
	err     error
}

// openAPI describes the API in OpenAPI 3.1, from the table of operations and their Go types.
func openAPI(version string) (object, error) {
	d := &description{schemas: map[string]*jsonschema.Schema{}}
	type changeReq struct {
		ID string `json:"id"`
	}
	paths := map[string]object{}
	for _, o := range append(operations(),
		op("GET /login", mgmt.Method[mgmt.None, mgmt.Login]{}, "Show own login"),
		op("GET /changes/{id}", mgmt.Method[changeReq, any]{}, "Await outcome of change")) {

		if paths[o.path] == nil {
			paths[o.path] = object{}
		}
		paths[o.path][strings.ToLower(o.verb)] = d.operation(o)
	}
	return object{"openapi": "3.1.0", "paths": paths, "security": []object{{"login": []string{}}},
		"info": object{"title": "gofs", "version": version,
			"description": "The management API of gofs, available on every node of a pool. Sizes are in bytes."},
		"components": object{"schemas": d.schemas, "securitySchemes": object{"login": object{
			"type": "http", "scheme": "bearer", "description": "A token from 'gofs login create NAME'."}}},
	}, d.err
}

func (d *description) operation(o *operation) object {
	responses := object{
		"200":     content("Done.", d.named(o.reply)),
		"default": content("The request failed; the body gives the reason.", d.named(reflect.TypeFor[mgmt.Error]())),
	}
	tag := strings.Split(o.path, "/")[2]
	if o.verb != http.MethodGet || tag == "changes" {
		responses["202"] = content("Still in progress. GET the URL in the Location header for the result.",
			d.named(reflect.TypeFor[rest.Accepted]()))
	}
	out := object{"summary": o.summary, "operationId": strings.ReplaceAll(strings.ToLower(o.summary), " ", "_"),
		"tags": []string{tag}, "responses": responses,
		"parameters": append(d.parameters(o, "path", o.inPath), d.parameters(o, "query", o.query)...)}
	if body := d.body(o); o.hasBody() && len(body.Properties) > 0 {
		out["requestBody"] = content("Omitted fields are zero, empty or false.", body)
	}
	return out
}

func content(what string, s *jsonschema.Schema) object {
	return object{"description": what, "content": object{"application/json": object{"schema": s}}}
}

func (d *description) parameters(o *operation, in string, names []string) []object {
	out := []object{}
	for _, name := range names {
		out = append(out, object{"name": name, "in": in, "required": in == "path",
			"schema": d.schema(field(reflect.New(o.request).Elem(), name).Type())})
	}
	return out
}

// body is the method's request without what the path says.
func (d *description) body(o *operation) *jsonschema.Schema {
	body := d.schema(o.request)
	body.PropertyOrder = nil
	walk(body, func(s *jsonschema.Schema) { s.Required = nil })
	for _, name := range o.inPath {
		delete(body.Properties, name)
	}
	for name := range o.fixed {
		delete(body.Properties, name)
	}
	if s := body; o.choice != "" {
		for part := range strings.SplitSeq(o.choice, ".") {
			s.Required = []string{part}
			s = s.Properties[part]
		}
		for _, word := range o.choices {
			s.Enum = append(s.Enum, word)
		}
	}
	return body
}

// named refers to the schema of an answer. Later versions add fields, so it allows unknown ones.
func (d *description) named(t reflect.Type) *jsonschema.Schema {
	switch t.Kind() {
	case reflect.Pointer:
		return d.named(t.Elem())
	case reflect.Slice:
		return &jsonschema.Schema{Type: "array", Items: d.named(t.Elem())}
	case reflect.Interface:
		return &jsonschema.Schema{Description: "The response to the original request."}
	}
	d.schemas[t.Name()] = d.schema(t)
	walk(d.schemas[t.Name()], func(s *jsonschema.Schema) {
		if s.AdditionalProperties != nil && s.AdditionalProperties.Not != nil {
			s.AdditionalProperties = nil
		}
	})
	return &jsonschema.Schema{Ref: "#/components/schemas/" + t.Name()}
}

func (d *description) schema(t reflect.Type) *jsonschema.Schema {
	s, err := jsonschema.ForType(t, &jsonschema.ForOptions{TypeSchemas: map[reflect.Type]*jsonschema.Schema{
		reflect.TypeFor[time.Time]():     {Type: "string", Format: "date-time"},
		reflect.TypeFor[time.Duration](): {Type: "integer", Format: "int64", Description: "nanoseconds"},
		reflect.TypeFor[int64]():         {Type: "integer", Format: "int64"},
		reflect.TypeFor[uint64]():        {Type: "integer", Format: "int64", Minimum: new(0.0)},
	}})
	if err != nil {
		d.err = errors.Join(d.err, err)
		return &jsonschema.Schema{}
	}
	return s
}

// walk visits a schema and all within it.
func walk(s *jsonschema.Schema, visit func(*jsonschema.Schema)) {
	if s == nil {
		return
	}
	visit(s)
	walk(s.Items, visit)
	walk(s.AdditionalProperties, visit)
	for _, p := range s.Properties {
		walk(p, visit)
	}
}
