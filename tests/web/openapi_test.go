package web

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/demo"
)

// checkDescription asks for each GET that the OpenAPI description has, and holds the answer against its schema.
func checkDescription(t *testing.T, p *demo.Pool) {
	type operation struct {
		Responses map[string]struct {
			Content map[string]struct{ Schema json.RawMessage }
		}
	}
	var description struct {
		Paths      map[string]struct{ Get *operation }
		Components struct{ Schemas json.RawMessage }
	}
	c := client(t, p.Run(t, "login", "create", "reader", "read-only"), p.Hosts[0])
	must(t, c.Do(t.Context(), "GET", "/v1/openapi.json", nil, &description))
	p.Run(t, "volume", "quota", "demo", "enable")
	p.Run(t, "volume", "quota", "demo", "limit-usage", "/", "1TB")
	p.Run(t, "volume", "profile", "demo", "start")
	p.Run(t, "volume", "bitrot", "demo", "enable")
	p.Run(t, "snapshot", "create", "demo", "demo", "no-timestamp") // {name} also stands for a snapshot
	p.Run(t, "volume", "set", "demo", "features.trash", "on")
	var emptying struct{ Result mgmt.Job }
	must(t, json.Unmarshal([]byte(p.Run(t, "--json", "--mode=script", "volume", "trash", "demo", "empty")), &emptying))
	defer p.Run(t, "volume", "reset", "demo", "features.trash", "force")
	checked := 0
	for path, item := range description.Paths {
		if item.Get == nil || strings.HasPrefix(path, "/v1/changes/") {
			continue
		}
		var answer any
		filled := strings.NewReplacer("peers/{name}", "peers/"+p.Hosts[0], "{name}", "demo", "{key}",
			"cluster.quorum-type", "{job}", emptying.Result.ID).Replace(path)
		err := c.Do(t.Context(), "GET", filled, nil, &answer)
		if strings.HasSuffix(path, "/rebalance") && mgmt.ErrorCode(err) != 0 {
			continue // one set has none
		}
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		text := fmt.Sprintf(`{"$defs": %s, "allOf": [%s]}`, description.Components.Schemas,
			item.Get.Responses["200"].Content["application/json"].Schema)
		var schema jsonschema.Schema
		must(t, json.Unmarshal([]byte(strings.ReplaceAll(text, "#/components/schemas", "#/$defs")), &schema))
		resolved, err := schema.Resolve(nil)
		must(t, err)
		if err := resolved.Validate(answer); err != nil {
			t.Errorf("%s: %v", path, err)
		}
		checked++
	}
	if checked < 15 {
		t.Errorf("only %d operations were checked", checked)
	}
}
