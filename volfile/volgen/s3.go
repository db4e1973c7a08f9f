package volgen

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
)

// The pool's options for its S3 servers.
const (
	S3Port      = "s3.port"
	S3PlainPort = "s3.plain-port"
	S3Names     = "s3.names"
)

const (
	usualS3Port = 24011
	// The daemon, its metrics and its web page have the ports from daemonPort up to usualS3Port.
	daemonPort = 24007
	maxS3Names = 32
)

// IsS3Option reports whether key is one of the pool's options for S3.
func IsS3Option(key string) bool { return key == S3Port || key == S3PlainPort || key == S3Names }

// S3Settings are the values of those options.
type S3Settings struct {
	Port, PlainPort int // the second is 0 for none
	Names           []string
}

// S3SettingsOf returns the settings in force. option returns the value of one that is set, or "".
func S3SettingsOf(option func(key string) string) S3Settings {
	port, _ := strconv.Atoi(option(S3Port))
	plain, _ := strconv.Atoi(option(S3PlainPort))
	return S3Settings{cmp.Or(port, usualS3Port), plain, strings.Fields(strings.ReplaceAll(option(S3Names), ",", " "))}
}

// checkS3Port returns the value to store. set has the options that are set.
func checkS3Port(set map[string]string, key, value string) (string, error) {
	if key == S3PlainPort && (value == "0" || strings.EqualFold(value, "off")) {
		return "off", nil
	}
	now := S3SettingsOf(func(key string) string { return set[key] })
	n, err := strconv.ParseUint(strings.TrimSpace(value), 10, 16)
	switch port := int(n); {
	case err != nil || port == 0:
		return "", fmt.Errorf("option %s: %.40q is not a port; use a number from 1 to 65535", key, value)
	case port >= daemonPort && port < usualS3Port:
		return "", fmt.Errorf("option %s: the daemon has the ports %d to %d; choose another", key, daemonPort,
			usualS3Port-1)
	case key == S3Port && port == now.PlainPort, key == S3PlainPort && (port == now.Port || port == usualS3Port):
		return "", fmt.Errorf("option %s: HTTPS and HTTP cannot share port %d; choose another", key, port)
	}
	return strconv.FormatUint(n, 10), nil
}

// checkS3Names returns the value to store.
func checkS3Names(value string) (string, error) {
	const label = `[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?`
	dnsName := regexp.MustCompile(`^(\*\.)?` + label + `(\.` + label + `)*$`)
	names := parse.List(strings.ToLower(value))
	if len(names) == 0 || len(names) > maxS3Names {
		return "", fmt.Errorf("option %s takes 1 to %d names; 'gofs volume reset all %[1]s' removes them", S3Names,
			maxS3Names)
	}
	for _, name := range names {
		if ip, err := netip.ParseAddr(name); (err != nil || ip.Zone() != "") &&
			(len(name) > 253 || !dnsName.MatchString(name)) {
			return "", fmt.Errorf("option %s: %.80q is not a DNS name or an address; separate names such as "+
				"s3.example.com with commas", S3Names, name)
		}
	}
	return strings.Join(names, ","), nil
}
