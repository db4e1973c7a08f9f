package heketi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

const keys = `{"_comment": "", "use_auth": false, "jwt": {"admin": {"key": "A"}, "user": {"key": "U"}}}`

func noVariables(string) string { return "" }

func try(t testing.TB, config, request, header string) error {
	c, err := ParseConfig([]byte(config), noVariables, false)
	if err != nil {
		t.Fatal(err)
	}
	method, target, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "http://server"+target, nil)
	r.Header.Set("Authorization", header)
	return c.authenticate(r, path.Clean(target))
}

func bearer(how jwt.SigningMethod, key any, request string, changes jwt.MapClaims) string {
	method, target, _ := strings.Cut(request, " ")
	claims := jwt.MapClaims{"iss": "admin", "exp": time.Now().Unix() + 300, "qsh": requestHash(method, target)}
	maps.Copy(claims, changes)
	token, _ := jwt.NewWithClaims(how, claims).SignedString(key)
	return "bearer " + token
}

func TestTokens(t *testing.T) {
	now, user := time.Now().Unix(), jwt.MapClaims{"iss": "user"}
	clusters := jwt.MapClaims{"qsh": "4749a59de87c27c9b2f495c5f1309b2525681dfe30c8a7b83625901b132a9c26"}
	for _, c := range []struct {
		request, key string
		claims       jwt.MapClaims
		want         string
	}{
		{"GET /clusters", "A", clusters, "<nil>"},
		{"GET //clusters", "A", clusters, "<nil>"},
		{"GET //clusters", "A", nil, "<nil>"},
		{"POST /clusters", "A", clusters, "Invalid qsh"},
		{"GET /clusters", "U", nil, "secrets"},
		{"GET /clusters", "A", jwt.MapClaims{"exp": now - 5}, "expired"},
		{"GET /clusters", "A", jwt.MapClaims{"exp": nil}, "exp claim"},
		{"GET /clusters", "A", jwt.MapClaims{"iat": now + 60}, "<nil>"},
		{"GET /clusters", "A", jwt.MapClaims{"iat": now + 3600}, "before issued"},
		{"GET /clusters", "", jwt.MapClaims{"iss": ""}, "unknown user"},
		{"POST /volumes", "U", user, "<nil>"},
		{"GET /queue/1", "U", user, "<nil>"},
		{"DELETE /volumes/1", "U", user, "Administrator"},
		{"GET /volumes/../clusters", "U", user, "Administrator"},
	} {
		err := try(t, keys, c.request, bearer(jwt.SigningMethodHS256, []byte(c.key), c.request, c.claims))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v: %v", c, err)
		}
	}
}

// FuzzToken: without a secret nothing gets in.
func FuzzToken(f *testing.F) {
	const request = "GET /volumes"
	f.Add("")
	f.Add(bearer(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, request, nil))
	f.Add(bearer(jwt.SigningMethodHS256, []byte{}, request, jwt.MapClaims{"iss": "user"}))
	f.Fuzz(func(t *testing.T, header string) {
		if try(t, `{"jwt": {"admin": {"key": "A"}}}`, request, header) == nil {
			t.Fatal("let in")
		}
	})
}

func FuzzVolumeRequest(f *testing.F) {
	f.Add(keys, `{"size":1,"durability":{"type":"replicate"},"glustervolumeoptions":["user.heketi.arbiter true",""]}`)
	f.Add(`{"glusterfs":{"pre_request_volume_options":"a b, c"}}`, `{"size":17179869185}`)
	f.Fuzz(func(t *testing.T, config, body string) {
		var q volumeRequest
		c, err := ParseConfig([]byte(config), noVariables, true)
		if err != nil || json.Unmarshal([]byte(body), &q) != nil {
			return
		}
		if p, err := q.translate(c); err == nil && (int64(p.Size/gib) != q.Size || int64(p.GID) != q.GID) {
			t.Fatalf("%+v", p)
		}
	})
}
