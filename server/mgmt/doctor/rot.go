package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// rot reports what the checksums of a volume's bricks have found.
func (e *exam) rot(v *mgmt.VolumeHealth) {
	status := remedy("List the corrupt files", "gofs volume bitrot %s scrub status", v.Name)
	if v.BitrotUnset {
		e.find(mgmt.Notice, "no-checksums", about{volume: v.Name},
			"Volume "+v.Name+" has no checksums, so corrupt data would be served and copied unnoticed.",
			remedy("Enable them (setting features.bitrot to off instead ends this notice)",
				"gofs volume bitrot %s enable", v.Name).With(mgmt.ActionEnableChecksums, v.Name, ""))
	}
	var lost []string
	for _, set := range v.Sets {
		for _, b := range set.Bricks {
			if b.Rot == nil {
				continue
			}
			e.rotOfBrick(v, &b, status)
			for _, f := range b.Rot.Files {
				if path := `"` + f.Path + `"`; f.Lost && !slices.Contains(lost, path) {
					lost = append(lost, path)
				}
			}
		}
	}
	if lost != nil {
		e.find(mgmt.Critical, "rot-lost", about{volume: v.Name},
			fmt.Sprintf("Volume %s has corrupt blocks that no brick can repair, and reading them fails with "+
				"an I/O error. Affected files include %s.", v.Name,
				strings.Join(lost[:min(len(lost), mgmt.MaxConflicts)], ", ")), status,
			remedy("On a mount, restore each from a backup", "cp BACKUP FILE"),
			remedy("Or save its intact blocks", "dd if=FILE of=NEW-FILE bs=4096 iflag=direct conv=noerror,sync"))
	}
}

func (e *exam) rotOfBrick(v *mgmt.VolumeHealth, b *mgmt.BrickHealth, status mgmt.Remedy) {
	at, brick := aboutBrick(v, b), fmt.Sprintf("Brick %s of volume %s", b.Name(), v.Name)
	disk := remedy("On "+b.Host+", check its disk", "smartctl -a %s", cmp.Or(b.Filesystem.Device, "DEVICE"))
	if b.Rot.Off {
		e.find(mgmt.Warning, "rot-unchecked", at, brick+" keeps no checksums, although bitrot is enabled.",
			remedy("Its log says why. If the disk was full, free some space and apply the option again",
				"gofs volume stop %s && gofs volume start %s", v.Name, v.Name))
	}
	if n := b.Rot.Corrupt - b.Rot.Lost; n > 0 {
		e.find(mgmt.Warning, "rot-pending", at,
			brick+" has corrupt blocks in "+mgmt.FormatCount(n, "file", "files")+
				", which the heal daemon has not repaired yet.",
			status,
			remedy("Repairs need the other bricks and the heal daemon", "gofs volume status %s", v.Name), disk)
	}
	if b.Rot.InSnapshots != nil {
		e.find(mgmt.Warning, "rot-snapshot", at, brick+" has corrupt blocks in the versions of "+
			some(b.Rot.InSnapshots)+" that it keeps for snapshots. They are read from other bricks, and repaired "+
			"within minutes if one of those has them intact and self-heal is enabled.", disk,
			remedy("If this stays, see on "+b.Host+" why", "grep 'repair a snapshot' /var/log/gofs/gofsd.log"))
	}
	if b.Rot.Evidence > 0 {
		e.find(mgmt.Warning, "rot-repaired", at,
			brick+" had corrupt blocks, which were repaired. Its disk may be failing.",
			disk, remedy("Then delete the corrupt bytes that were kept, which ends this warning", "rm -r %s",
				b.Rot.EvidenceDir))
	}
}
