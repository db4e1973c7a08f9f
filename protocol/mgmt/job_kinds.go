package mgmt

import "github.com/gofs/gofs/internal/rules/jobkind"

// RebalanceKind is the Kind of a Job that a rebalance process does.
type RebalanceKind = string

// The values of Job.Kind, for programs that use protocol/rest and cannot import the table that describes them.
const (
	FixLayout    = jobkind.FixLayout
	Rebalance    = jobkind.Rebalance
	Drain        = jobkind.Drain
	TreeCheck    = jobkind.TreeCheck
	TrashPurge   = jobkind.TrashPurge
	TrashRestore = jobkind.TrashRestore
	TrashEmpty   = jobkind.TrashEmpty
	JobScrub     = jobkind.Scrub
	JobMove      = jobkind.Move
	JobSplit     = jobkind.Split
	JobGeo       = jobkind.Geo
	JobHeal      = jobkind.Heal
	JobClone     = jobkind.Clone
)

// MovesFiles reports whether the job is a fix-layout, a rebalance or a drain.
func (j *Job) MovesFiles() bool { return jobkind.MovesFiles(j.Kind) }
