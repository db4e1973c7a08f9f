package heketi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
)

// Config is what gofs uses of heketi.json. Executor and database have no meaning here.
type Config struct {
	Port string `json:"port"`
	JWT  struct {
		Admin, User struct{ Key string }
	} `json:"jwt"`
	TLS       bool   `json:"enable_tls"`
	CertFile  string `json:"cert_file"`
	KeyFile   string `json:"key_file"`
	GlusterFS struct {
		ZoneChecking string `json:"zone_checking"`
		// OptionsBefore and OptionsAfter are set on each new volume, around its own: "key value, key value".
		OptionsBefore string `json:"pre_request_volume_options"`
		OptionsAfter  string `json:"post_request_volume_options"`
	} `json:"glusterfs"`

	open bool // requests need no token
}

// ParseConfig reads heketi.json, and heketi's variables from getenv. With open, requests need no token.
//
// heketi 10 ignores use_auth, so files of closed servers say false there. It is ignored here too.
func ParseConfig(text []byte, getenv func(string) string, open bool) (*Config, error) {
	c := &Config{open: open}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("not a valid heketi.json: %w", err)
	}
	c.Port = cmp.Or(getenv("HEKETI_HTTP_PORT"), c.Port, "8080")
	c.JWT.Admin.Key = cmp.Or(getenv("HEKETI_ADMIN_KEY"), c.JWT.Admin.Key)
	c.JWT.User.Key = cmp.Or(getenv("HEKETI_USER_KEY"), c.JWT.User.Key)
	c.GlusterFS.ZoneChecking = cmp.Or(getenv("HEKETI_ZONE_CHECKING"), c.GlusterFS.ZoneChecking)
	if _, err := strconv.ParseUint(c.Port, 10, 16); err != nil {
		return nil, fmt.Errorf("port %q is not a valid port number", c.Port)
	}
	if !open && c.JWT.Admin.Key == "" {
		return nil, errors.New(
			"it has no jwt.admin.key; add one, or allow unauthenticated access with --heketi-disable-auth")
	}
	return c, nil
}
