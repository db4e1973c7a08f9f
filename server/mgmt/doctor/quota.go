package doctor

import (
	"fmt"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// maxQuotaPaths is how many directories a finding names.
const maxQuotaPaths = 10

// quotas reports directories at their limits. Users can rename those, so the commands for root have placeholders.
func (e *exam) quotas(v *mgmt.VolumeHealth) {
	if v.Quotas == nil {
		return
	}
	var reached, soft, missing, missingDefaults []string
	for _, q := range v.Quotas.Limits {
		switch {
		case q.Missing:
			missing = append(missing, q.Path)
		case q.Bytes.Reached || q.Inodes.Reached:
			reached = append(reached, q.Path)
		case q.Bytes.OverSoft() || q.Inodes.OverSoft():
			soft = append(soft, q.Path)
		}
	}
	for _, q := range v.Quotas.Defaults {
		if q.Missing {
			missingDefaults = append(missingDefaults, q.Path)
		}
	}
	report := func(severity mgmt.Severity, check string, paths []string, state string, remedies ...mgmt.Remedy) {
		if paths == nil {
			return
		}
		shown := strings.Join(paths[:min(len(paths), maxQuotaPaths)], ", ")
		if len(paths) > maxQuotaPaths {
			shown += " and others"
		}
		e.find(severity, check, about{volume: v.Name}, fmt.Sprintf("In volume %s, %s %s: %s.", v.Name,
			mgmt.FormatCount(len(paths), "directory has", "directories have"), state, shown), remedies...)
	}
	command := "gofs volume quota " + v.Name
	raise := []mgmt.Remedy{
		remedy("Delete files, or allow more bytes", command+" limit-usage PATH SIZE").
			With(mgmt.ActionSetQuota, v.Name, ""),
		remedy("To allow more files", command+" limit-objects PATH NUMBER")}
	report(mgmt.Warning, "quota-reached", reached, "reached a hard limit, so programs get EDQUOT", raise...)
	report(mgmt.Notice, "quota-soft-limit", soft, "passed a soft limit", raise...)
	report(mgmt.Notice, "quota-orphaned", missing, "been deleted or replaced, leaving a limit that no longer applies",
		remedy("If it has been created again, set the limit again", command+" limit-usage PATH SIZE"),
		remedy("Otherwise remove the limit, with remove-objects for one on inodes", command+" remove PATH"))
	report(mgmt.Warning, "quota-default-orphaned", missingDefaults,
		"been deleted or replaced, leaving a default that limits nobody",
		remedy("If it has been created again, set the default again", command+" default-usage PATH SIZE"),
		remedy("Otherwise remove it, with remove-default-objects for one on inodes", command+" remove-default PATH"))
	for _, failure := range v.Quotas.Failures {
		e.find(mgmt.Warning, "quota-count-failed", about{volume: v.Name}, failure+".",
			remedy("Check the brick's disk, and count again", command+" recount").
				With(mgmt.ActionRecountQuotas, v.Name, ""))
	}
}
