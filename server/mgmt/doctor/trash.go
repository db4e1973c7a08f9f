package doctor

import (
	"fmt"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// trash reports a trash that keeps files for less time than its users expect, or for longer.
func (e *exam) trash(v *mgmt.VolumeHealth) {
	t, at := v.Trash, about{volume: v.Name}
	if t == nil {
		return
	}
	early := mgmt.FormatCount(int(t.Early), "entry", "entries")
	switch {
	case t.Keeps && t.ForSpace:
		e.find(mgmt.Warning, "trash-no-space", at, fmt.Sprintf("Volume %s, or one of its sets, was nearly full "+
			"at the last purge of its trash, which therefore removed %s early.", v.Name, early),
			remedy("Add space, or delete files. To see what the trash still has", "gofs volume trash %s list", v.Name))
	case t.Early > 0 && !t.ForSpace:
		e.find(mgmt.Notice, "trash-size-limit", at, fmt.Sprintf("The trash of volume %s has reached its size limit "+
			"of %s. The last purge removed %s early.", v.Name, mgmt.FormatSize(t.MaxBytes), early),
			remedy("To keep more", "gofs volume set %s features.trash-max-size SIZE", v.Name))
	}
	if t.Resume.After(e.Time) {
		e.find(mgmt.Notice, "trash-clock", at, fmt.Sprintf("Nothing in the trash of volume %s expires before %s UTC, "+
			"because no purge had run for hours, or the clock has jumped.", v.Name,
			t.Resume.UTC().Format(time.DateTime)),
			remedy("Check the servers' clocks. To delete old files now", "gofs volume trash %s empty until TIME",
				v.Name))
	}
}

// shortRetention is the period, in seconds, below which a retention is probably GlusterFS's default of two minutes.
const shortRetention = 3600

// worm reports a volume whose files are less protected than its owner is likely to think.
func (e *exam) worm(v *mgmt.VolumeHealth) {
	if p := v.WORM; p != nil && p.NewFiles && !p.Volume && p.Deletable && p.Retention < shortRetention {
		e.find(mgmt.Notice, "worm-short-retention", about{volume: v.Name}, fmt.Sprintf("Volume %s retains new files "+
			"for only %d s after they are sealed. Then they can be deleted.", v.Name, p.Retention),
			remedy("Choose a period, such as 3650d", "gofs volume set %s features.default-retention-period PERIOD",
				v.Name))
	}
}
