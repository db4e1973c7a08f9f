package mount

import (
	"bytes"
	"os"
	"strings"
)

// label is an option such as context=, which the kernel's SELinux module reads.
func label(key string) valueOption {
	return valueOption{"an SELinux context", func(o *Options, v string) bool {
		o.Attach.Labels += "," + key + `="` + v + `"`
		return v != "" && !strings.Contains(v, `"`)
	}}
}

// hasSELinux reports whether the kernel enforces labels, or could. Otherwise it refuses their options, which mount(8)
// therefore drops for every filesystem. selinuxfs need not be mounted in a container, so we ask for the type.
func hasSELinux() bool {
	types, err := os.ReadFile("/proc/filesystems")
	return err != nil || bytes.Contains(types, []byte("\tselinuxfs\n"))
}
